// ticker FILE: the worker of `run --program`. Appends its network namespace, process id and time to
// FILE every 5 ms, and once more after SIGTERM, just before it exits.

#include <err.h>
#include <fcntl.h>
#include <signal.h>
#include <stdio.h>
#include <sys/stat.h>
#include <time.h>
#include <unistd.h>

static const struct timespec PAUSE = {.tv_nsec = 5 * 1000 * 1000};

static void tick(int file, unsigned long namespace) {
    struct timespec now;
    clock_gettime(CLOCK_MONOTONIC, &now);
    if (dprintf(file, "%lu %d %ld.%09ld\n", namespace, getpid(), (long)now.tv_sec, now.tv_nsec) < 0)
        err(1, "cannot write a tick");
}

int main(int count, char **words) {
    if (count != 2)
        errx(2, "usage: ticker FILE");

    sigset_t stop;
    sigemptyset(&stop);
    sigaddset(&stop, SIGTERM);
    sigprocmask(SIG_BLOCK, &stop, NULL);

    struct stat namespace;
    if (stat("/proc/self/ns/net", &namespace) != 0)
        err(1, "cannot identify the network namespace");
    int file = open(words[1], O_WRONLY | O_APPEND);
    if (file < 0)
        err(1, "cannot open %s", words[1]);

    do
        tick(file, namespace.st_ino);
    while (sigtimedwait(&stop, NULL, &PAUSE) != SIGTERM);
    tick(file, namespace.st_ino);
    return 0;
}
