// heartbeats [FOLLOWER]...: the floor of `run`, which is the least that an idle node can cost.
//
// With the IPv4 addresses of followers, this is the master. It sends each of them a heartbeat over
// plain TCP twice a second, and reads the answer. It has the threads of quorate's daemon: a loop with
// the timer, and a sender and a reader for each peer. Without an argument, this is a follower.

#include <arpa/inet.h>
#include <err.h>
#include <pthread.h>
#include <semaphore.h>
#include <stdio.h>
#include <unistd.h>

enum { PORT = 9901, INTERVAL_US = 500 * 1000 };
// quorate's heartbeats have about this size, including the record header and the tag of TLS.
typedef char Heartbeat[42];

struct Peer {
    int socket;
    sem_t is_due;
};

static void send_heartbeat(int socket) {
    Heartbeat heartbeat = {0};
    if (write(socket, heartbeat, sizeof heartbeat) != sizeof heartbeat)
        err(1, "cannot send a heartbeat");
}

static void receive_heartbeat(int socket) {
    Heartbeat heartbeat;
    if (recv(socket, heartbeat, sizeof heartbeat, MSG_WAITALL) != sizeof heartbeat)
        errx(1, "the peer is gone");
}

static _Noreturn void *run_sender(void *argument) {
    struct Peer *peer = argument;
    for (;;) {
        sem_wait(&peer->is_due);
        send_heartbeat(peer->socket);
    }
}

static _Noreturn void *run_reader(void *argument) {
    struct Peer *peer = argument;
    for (;;)
        receive_heartbeat(peer->socket);
}

// Waits until the follower at `host` listens, and returns the connection.
static int connect_to(const char *host) {
    struct sockaddr_in address = {.sin_family = AF_INET, .sin_port = htons(PORT)};
    if (inet_pton(AF_INET, host, &address.sin_addr) != 1)
        errx(2, "%s is not an IPv4 address", host);

    for (;;) {
        int connection = socket(AF_INET, SOCK_STREAM, 0);
        if (connect(connection, (struct sockaddr *)&address, sizeof address) == 0)
            return connection;
        close(connection);
        usleep(INTERVAL_US);
    }
}

static _Noreturn void lead(int count, char **hosts) {
    struct Peer peers[count];
    for (int index = 0; index < count; index++) {
        struct Peer *peer = &peers[index];
        peer->socket = connect_to(hosts[index]);
        sem_init(&peer->is_due, 0, 0);

        pthread_t thread;
        if (pthread_create(&thread, NULL, run_sender, peer) != 0
            || pthread_create(&thread, NULL, run_reader, peer) != 0)
            errx(1, "cannot start a thread");
    }
    fputs("leading\n", stderr);

    for (;;) {
        for (int index = 0; index < count; index++)
            sem_post(&peers[index].is_due);
        usleep(INTERVAL_US);
    }
}

static _Noreturn void follow(void) {
    struct sockaddr_in address = {.sin_family = AF_INET, .sin_port = htons(PORT)};
    int listener = socket(AF_INET, SOCK_STREAM, 0);
    if (bind(listener, (struct sockaddr *)&address, sizeof address) != 0 || listen(listener, 1) != 0)
        err(1, "cannot listen");

    int master = accept(listener, NULL, NULL);
    for (;;) {
        receive_heartbeat(master);
        send_heartbeat(master);
    }
}

int main(int count, char **words) {
    if (count > 1)
        lead(count - 1, words + 1);
    follow();
}
