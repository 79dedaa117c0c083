// Prints the seconds that the cycle counter shows at three ticks of a timerfd, from a thread that outlives the first.
#include <pthread.h>
#include <stdint.h>
#include <stdio.h>
#include <sys/timerfd.h>
#include <unistd.h>
#include <x86intrin.h>

static void *count_ticks(void *unused) {
    uint64_t start = __rdtsc(), ticks;
    int timer = timerfd_create(CLOCK_MONOTONIC, 0);
    struct itimerspec setting = {.it_interval = {100, 0}, .it_value = {100, 0}};
    timerfd_settime(timer, 0, &setting, NULL);
    for (int tick = 0; tick < 3 && read(timer, &ticks, sizeof ticks) > 0; tick++) {
        printf("%llu\n", (__rdtsc() - start) / 1000000000);
    }
    return unused;
}

int main(void) {
    pthread_t thread;
    pthread_create(&thread, NULL, count_ticks, NULL);
    pthread_exit(NULL);
}
