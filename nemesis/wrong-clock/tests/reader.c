// For each line of input, prints what every function says about the time, in nanoseconds. Ends with the status 7.
// With an argument, a second thread reads the time without pause.
#include <pthread.h>
#include <stdio.h>
#include <sys/time.h>
#include <time.h>

static long read_clock(clockid_t clock) {
    struct timespec now;
    return clock_gettime(clock, &now) ? -1 : now.tv_sec * 1000000000 + now.tv_nsec;
}

static void *spin(void *unused) {
    for (;;) read_clock(CLOCK_REALTIME);
}

int main(int count, char **words) {
    pthread_t thread;
    if (count > 1) pthread_create(&thread, NULL, spin, NULL);
    while (getchar() != EOF) {
        struct timeval day;
        time_t stored;
        gettimeofday(&day, NULL);
        time(&stored);
        printf("%ld %ld %ld %ld %ld %ld\n", read_clock(CLOCK_MONOTONIC), read_clock(CLOCK_REALTIME),
               day.tv_sec * 1000000000 + day.tv_usec * 1000, read_clock(CLOCK_REALTIME_COARSE),
               time(NULL) * 1000000000, stored * 1000000000);
        fflush(stdout);
    }
    return 7;
}
