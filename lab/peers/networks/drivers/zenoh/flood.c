// All peers of a flood with Zenoh, over unencrypted TCP and with writers that wait. flood.py describes the protocol.

#include <pthread.h>
#include <semaphore.h>
#include <stdatomic.h>
#include <stdio.h>
#include <stdlib.h>
#include <unistd.h>
#include <zenoh.h>

#define PEERS_MAX 32

// Each peer has a cache line of its own, so that counting does not slow the others down.
struct peer {
    alignas(64) atomic_long owed;
    z_owned_session_t session;
    z_owned_publisher_t publisher;
};

static struct peer peers[PEERS_MAX];
static long payload_len, message_count;
static sem_t finished;

static void check(z_result_t result) {
    if (result != Z_OK) {
        fprintf(stderr, "Zenoh has returned the error %d\n", result);
        _exit(1);
    }
}

static void count_sample(z_loaned_sample_t *sample, void *peer) {
    (void)sample;
    if (--((struct peer *)peer)->owed == 0) sem_post(&finished);
}

static void *write_all(void *peer) {
    uint8_t *payload = calloc(payload_len, 1);
    for (long sent = 0; sent < message_count; sent++) {
        z_owned_bytes_t bytes;
        check(z_bytes_copy_from_buf(&bytes, payload, payload_len));
        check(z_publisher_put(z_loan(((struct peer *)peer)->publisher), z_move(bytes), nullptr));
    }
    free(payload);
    return nullptr;
}

// Opens a peer that finds the others through the first one, and subscribes it to every writer but itself.
static void open_peer(int index, int writers) {
    struct peer *peer = &peers[index];
    char text[64];
    snprintf(text, sizeof text, "['tcp/127.0.0.1:%d']", 7946 + index);
    const char *settings[][2] = {
        {"listen/endpoints", text},
        {"connect/endpoints", index == 0 ? "[]" : "['tcp/127.0.0.1:7946']"},
        {"scouting/multicast/enabled", "false"},
    };
    z_owned_config_t config;
    check(z_config_default(&config));
    for (int at = 0; at < 3; at++) check(zc_config_insert_json5(z_loan_mut(config), settings[at][0], settings[at][1]));
    // A build without shared memory does not know this setting.
    zc_config_insert_json5(z_loan_mut(config), "transport/shared_memory/enabled", "false");
    check(z_open(&peer->session, z_move(config), nullptr));
    for (int writer = 0; writer < writers; writer++) {
        z_view_keyexpr_t topic;
        snprintf(text, sizeof text, "w%d", writer);
        check(z_view_keyexpr_from_str(&topic, text));
        if (writer == index) {
            z_publisher_options_t options;
            z_publisher_options_default(&options);
            options.congestion_control = Z_CONGESTION_CONTROL_BLOCK;
            check(z_declare_publisher(z_loan(peer->session), &peer->publisher, z_loan(topic), &options));
        } else {
            z_owned_closure_sample_t handler;
            z_closure(&handler, count_sample, nullptr, peer);
            peer->owed += message_count;
            check(z_declare_background_subscriber(z_loan(peer->session), z_loan(topic), z_move(handler), nullptr));
        }
    }
}

static void report_and_wait(const char *state) {
    puts(state);
    fflush(stdout);
    getchar();
}

int main(int argc, char **argv) {
    if (argc != 5 || atoi(argv[1]) > PEERS_MAX) return 2;
    int members = atoi(argv[1]), writers = atoi(argv[2]);
    payload_len = atol(argv[3]);
    message_count = atol(argv[4]);
    alarm(120);
    sem_init(&finished, 0, 0);
    for (int index = 0; index < members; index++) open_peer(index, writers);
    report_and_wait("ready");
    for (int index = 0; index < writers; index++) {
        pthread_t thread;
        pthread_create(&thread, nullptr, write_all, &peers[index]);
    }
    for (int left = members - (writers == 1); left > 0; left--) sem_wait(&finished);
    report_and_wait("done");
    _exit(0);
}
