// Forwards IPv4 packets among TUN devices, and adds delay, jitter, loss and the queues of routers.
//
// The switch replaces `tc netem`, which the kernels of many virtual machines lack. Its arguments are the file
// descriptors of the devices. Host i has the address 10.77.0.(i+1), and packets for other addresses are dropped.
//
// The switch reads these commands from its input, and exits when the input ends:
//
//   delay FROM TO US               sets the one-way delay between two hosts
//   up HOST BYTES_PER_S QUEUE_US   limits a host's uplink with a drop-tail queue
//   down HOST BYTES_PER_S QUEUE_US limits a host's downlink in the same way
//   site HOST SITE                 puts a host into a site; all hosts begin in site 0
//   line SITE BYTES_PER_S QUEUE_US limits the way out of a site, which its hosts share
//   loss PPM                       drops this many of a million packets
//   hostloss HOST PPM              drops packets from and to one host
//   jitter US REORDERS             adds a random delay of up to US, which reorders packets only if REORDERS is 1
//   nofrag 0|1                     drops all fragments
//   stats                          changes nothing
//
// It answers each command with the number of packets delivered, and the number of those that were delivered late. Wait
// for the answer before you write the next command.

#define _GNU_SOURCE
#include <err.h>
#include <fcntl.h>
#include <poll.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/prctl.h>
#include <time.h>
#include <unistd.h>

typedef long long nanos;

enum {
    HOSTS_MAX = 64,
    PACKETS_MAX = 1 << 20,
    READS_MAX = 64,
    IP_HEADER_LEN = 20,
    MICROSECOND = 1000,
    SECOND = 1000000000,
    LATE_AFTER = 5000 * MICROSECOND,
    // Shorter sleeps would take processor time from the members.
    SLEEP_MIN = 100 * MICROSECOND,
};

struct packet {
    nanos due;
    // Keeps packets that are due at the same time in order.
    long long sequence;
    int to, len;
    bool has_passed_downlink;
    unsigned char bytes[];
};

struct link {
    // Zero means that the link has no limit.
    long long bytes_per_s;
    nanos queue_max, busy_until;
};

static struct host {
    int device, site;
    struct link up, down;
    long long loss_ppm;
    nanos delay_to[HOSTS_MAX], last_due_at[HOSTS_MAX];
} hosts[HOSTS_MAX];
static int host_count;
// The way out of each site. There are at most as many sites as hosts.
static struct link lines[HOSTS_MAX];

static long long loss_ppm, jitter_us, delivered, delivered_late;
static bool reorders, drops_fragments;

// The packets in flight form a binary heap, with the earliest packet first.
static struct packet *heap[PACKETS_MAX];
static int heap_len;

static nanos read_clock(void) {
    struct timespec time;
    clock_gettime(CLOCK_MONOTONIC, &time);
    return (nanos)time.tv_sec * SECOND + time.tv_nsec;
}

static bool is_before(const struct packet *a, const struct packet *b) {
    return a->due < b->due || (a->due == b->due && a->sequence < b->sequence);
}

static void push_packet(struct packet *packet) {
    static long long sequence;
    if (heap_len == PACKETS_MAX) errx(1, "too many packets are in flight");
    packet->sequence = sequence++;
    int index = heap_len++;
    for (; index > 0 && is_before(packet, heap[(index - 1) / 2]); index = (index - 1) / 2) {
        heap[index] = heap[(index - 1) / 2];
    }
    heap[index] = packet;
}

static struct packet *pop_packet(void) {
    struct packet *first = heap[0], *last = heap[--heap_len];
    int index = 0;
    for (int child = 1; child < heap_len; child = 2 * index + 1) {
        if (child + 1 < heap_len && is_before(heap[child + 1], heap[child])) child++;
        if (!is_before(heap[child], last)) break;
        heap[index] = heap[child];
        index = child;
    }
    heap[index] = last;
    return first;
}

// Advances `time` to when a packet has crossed the link. Returns false if the link's queue drops the packet.
static bool cross_link(struct link *link, nanos *time, int len) {
    if (link->bytes_per_s == 0) return true;
    if (link->busy_until - *time > link->queue_max) return false;
    if (link->busy_until < *time) link->busy_until = *time;
    link->busy_until += (nanos)len * SECOND / link->bytes_per_s;
    *time = link->busy_until;
    return true;
}

// Schedules a packet that a host has sent, unless the network loses the packet.
static void route_packet(struct host *from, const unsigned char *bytes, int len) {
    static const unsigned char subnet[] = {10, 77, 0};
    if (len < IP_HEADER_LEN || bytes[0] >> 4 != 4 || memcmp(bytes + 16, subnet, sizeof subnet) != 0) return;
    int to = bytes[19] - 1;
    nanos due = read_clock();
    if (to < 0 || to >= host_count || !cross_link(&from->up, &due, len)) return;
    if (from->site != hosts[to].site && !cross_link(&lines[from->site], &due, len)) return;

    bool is_fragment = (bytes[6] & 0x3f) || bytes[7];
    if (drops_fragments && is_fragment) return;
    if (random() % 1000000 < loss_ppm + from->loss_ppm + hosts[to].loss_ppm) return;

    due += from->delay_to[to] + (jitter_us ? random() % jitter_us * MICROSECOND : 0);
    if (!reorders && due < from->last_due_at[to]) due = from->last_due_at[to];
    from->last_due_at[to] = due;

    struct packet *packet = malloc(sizeof *packet + len);
    if (!packet) err(1, "failed to store a packet");
    *packet = (struct packet){.due = due, .to = to, .len = len};
    memcpy(packet->bytes, bytes, len);
    push_packet(packet);
}

static void read_packets(struct host *host) {
    static unsigned char bytes[65536];
    for (int reads = 0; reads < READS_MAX; reads++) {
        int len = read(host->device, bytes, sizeof bytes);
        if (len <= 0) return;
        route_packet(host, bytes, len);
    }
}

static void deliver_due_packets(void) {
    nanos now = read_clock();
    while (heap_len > 0 && heap[0]->due <= now) {
        struct packet *packet = pop_packet();
        struct host *to = &hosts[packet->to];
        if (packet->has_passed_downlink || to->down.bytes_per_s == 0) {
            delivered += write(to->device, packet->bytes, packet->len) > 0;
            delivered_late += now - packet->due > LATE_AFTER;
        } else if (cross_link(&to->down, &packet->due, packet->len)) {
            packet->has_passed_downlink = true;
            push_packet(packet);
            continue;
        }
        free(packet);
    }
}

static int check_host(long long index) {
    if (index < 0 || index >= host_count) errx(1, "there is no host %lld", index);
    return index;
}

static void execute_command(const char *line) {
    char name[16] = "";
    long long first = 0, second = 0, third = 0;
    sscanf(line, "%15s %lld %lld %lld", name, &first, &second, &third);
    struct link link = {.bytes_per_s = second, .queue_max = third * MICROSECOND};
    if (!strcmp(name, "delay")) hosts[check_host(first)].delay_to[check_host(second)] = third * MICROSECOND;
    else if (!strcmp(name, "up")) hosts[check_host(first)].up = link;
    else if (!strcmp(name, "down")) hosts[check_host(first)].down = link;
    else if (!strcmp(name, "site")) hosts[check_host(first)].site = check_host(second);
    else if (!strcmp(name, "line")) lines[check_host(first)] = link;
    else if (!strcmp(name, "loss")) loss_ppm = first;
    else if (!strcmp(name, "hostloss")) hosts[check_host(first)].loss_ppm = second;
    else if (!strcmp(name, "jitter")) jitter_us = first, reorders = second;
    else if (!strcmp(name, "nofrag")) drops_fragments = first;
    else if (strcmp(name, "stats")) errx(1, "the command '%s' is unknown", name);
    printf("%lld %lld\n", delivered, delivered_late);
    fflush(stdout);
}

int main(int argc, char **argv) {
    host_count = argc - 1;
    if (host_count > HOSTS_MAX) errx(1, "at most %d hosts are supported", HOSTS_MAX);
    prctl(PR_SET_TIMERSLACK, MICROSECOND);
    srandom(getpid());

    struct pollfd files[HOSTS_MAX + 1];
    for (int index = 0; index < host_count; index++) {
        hosts[index].device = atoi(argv[index + 1]);
        if (fcntl(hosts[index].device, F_SETFL, O_NONBLOCK) != 0) err(1, "file descriptor %s", argv[index + 1]);
        files[index] = (struct pollfd){.fd = hosts[index].device, .events = POLLIN};
    }
    files[host_count] = (struct pollfd){.fd = STDIN_FILENO, .events = POLLIN};

    for (;;) {
        deliver_due_packets();
        nanos wait = heap_len > 0 ? heap[0]->due - read_clock() : SECOND;
        if (wait < SLEEP_MIN) wait = SLEEP_MIN;
        if (ppoll(files, host_count + 1, &(struct timespec){wait / SECOND, wait % SECOND}, nullptr) <= 0) continue;
        for (int index = 0; index < host_count; index++) {
            if (files[index].revents) read_packets(&hosts[index]);
        }
        if (files[host_count].revents) {
            char line[200];
            if (!fgets(line, sizeof line, stdin)) return 0;
            execute_command(line);
        }
    }
}
