// Prints two values that differ from run to run on a real machine, although no system call returns them.

#include <cpuid.h>
#include <immintrin.h>
#include <pthread.h>
#include <stdio.h>
#include <unistd.h>

#define TEN_TIMES(step) step step step step step step step step step step

static volatile int phase;

static void *spin(void *unused) {
    for (;;) {
        phase = 0;
        TEN_TIMES(TEN_TIMES(phase++;))
    }
    return unused;
}

// An argument means that this CPU can trap `cpuid`.
int main(int count, char **arguments) {
    unsigned eax, ebx, ecx, edx, random = 0;
    __cpuid(1, eax, ebx, ecx, edx);
    if (count > 1 && (ecx & bit_RDRND)) {
        _rdrand32_step(&random);
    }

    pthread_t spinner;
    pthread_create(&spinner, NULL, spin, NULL);
    usleep(1000);
    printf("random %u, phase %d\n", random, phase);
}
