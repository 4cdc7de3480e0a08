// `delay HOP_US SYNC_US PORT PROGRAM ARGUMENT...` becomes the program, and leaves a child that slows it down.
// The child holds each fsync and fdatasync, and relays 127.0.0.1:PORT to 127.0.0.2:PORT with a delay in each direction.
// This is C because the timers of Node.js count whole milliseconds.

#define _GNU_SOURCE
#include <arpa/inet.h>
#include <err.h>
#include <errno.h>
#include <linux/filter.h>
#include <linux/seccomp.h>
#include <netinet/tcp.h>
#include <poll.h>
#include <pthread.h>
#include <signal.h>
#include <stddef.h>
#include <stdlib.h>
#include <string.h>
#include <sys/ioctl.h>
#include <sys/prctl.h>
#include <sys/queue.h>
#include <sys/syscall.h>
#include <time.h>
#include <unistd.h>

enum { overlapping_syncs = 4, second_us = 1000000 };

struct direction {
  int source, target;
};

struct packet {
  STAILQ_ENTRY(packet) link;
  long due_us, size;
  char bytes[];
};

static long hop_us, sync_us;

static long now_us(void) {
  struct timespec time;
  clock_gettime(CLOCK_MONOTONIC, &time);
  return time.tv_sec * second_us + time.tv_nsec / 1000;
}

static void start_thread(void *(*run)(void *), void *argument) {
  pthread_t thread;
  if ((errno = pthread_create(&thread, NULL, run, argument))) err(1, "Cannot start a thread");
  pthread_detach(thread);
}

// Returns a descriptor on which each later sync waits for an answer. LD_PRELOAD would miss the syncs of Go.
static int intercept_syncs(void) {
  struct sock_filter filter[] = {
    BPF_STMT(BPF_LD | BPF_W | BPF_ABS, offsetof(struct seccomp_data, nr)),
    BPF_JUMP(BPF_JMP | BPF_JEQ | BPF_K, SYS_fsync, 1, 0),
    BPF_JUMP(BPF_JMP | BPF_JEQ | BPF_K, SYS_fdatasync, 0, 1),
    BPF_STMT(BPF_RET | BPF_K, SECCOMP_RET_USER_NOTIF),
    BPF_STMT(BPF_RET | BPF_K, SECCOMP_RET_ALLOW),
  };
  struct sock_fprog program = {sizeof filter / sizeof *filter, filter};
  // A signal must not restart the wait, and the filter must not turn on mitigations that slow the program down.
  int flags = SECCOMP_FILTER_FLAG_WAIT_KILLABLE_RECV | SECCOMP_FILTER_FLAG_SPEC_ALLOW;
  prctl(PR_SET_NO_NEW_PRIVS, 1, 0, 0, 0);
  int syncs = syscall(SYS_seccomp, SECCOMP_SET_MODE_FILTER, SECCOMP_FILTER_FLAG_NEW_LISTENER | flags, &program);
  if (syncs < 0) err(1, "Cannot delay syncs, which needs seccomp in Linux 5.19 or later");
  return syncs;
}

static void *hold_syncs(void *descriptor) {
  int syncs = *(int *)descriptor;
  for (;;) {
    struct seccomp_notif request = {0};
    if (ioctl(syncs, SECCOMP_IOCTL_NOTIF_RECV, &request) < 0) continue;
    usleep(sync_us);
    struct seccomp_notif_resp answer = {.id = request.id, .flags = SECCOMP_USER_NOTIF_FLAG_CONTINUE};
    ioctl(syncs, SECCOMP_IOCTL_NOTIF_SEND, &answer);
  }
  return NULL;
}

// Keeps reading while packets wait, so that their delays overlap as they do on a wire.
static void *forward(void *argument) {
  struct direction *direction = argument;
  STAILQ_HEAD(, packet) waiting = STAILQ_HEAD_INITIALIZER(waiting);
  struct pollfd source = {.fd = direction->source, .events = POLLIN};
  char bytes[256 * 1024];
  while (source.fd >= 0 || !STAILQ_EMPTY(&waiting)) {
    struct packet *oldest = STAILQ_FIRST(&waiting);
    long left_us = oldest ? oldest->due_us - now_us() : 0;
    if (oldest && left_us <= 0) {
      if (send(direction->target, oldest->bytes, oldest->size, MSG_NOSIGNAL) < 0) source.fd = -1;
      STAILQ_REMOVE_HEAD(&waiting, link);
      free(oldest);
      continue;
    }
    struct timespec timeout = {left_us / second_us, left_us % second_us * 1000};
    if (ppoll(&source, 1, oldest ? &timeout : NULL, NULL) <= 0) continue;
    long size = read(source.fd, bytes, sizeof bytes);
    if (size <= 0) {
      source.fd = -1;
      continue;
    }
    struct packet *packet = malloc(sizeof *packet + size);
    packet->due_us = now_us() + hop_us;
    packet->size = size;
    memcpy(packet->bytes, bytes, size);
    STAILQ_INSERT_TAIL(&waiting, packet, link);
  }
  shutdown(direction->target, SHUT_WR);
  close(direction->source);
  close(direction->target);
  free(direction);
  return NULL;
}

static void start_forwarding(int source, int target) {
  setsockopt(target, IPPROTO_TCP, TCP_NODELAY, &(int){1}, sizeof(int));
  struct direction *direction = malloc(sizeof *direction);
  *direction = (struct direction){dup(source), dup(target)};
  start_thread(forward, direction);
}

static struct sockaddr_in address_of(const char *host, int port) {
  return (struct sockaddr_in){.sin_family = AF_INET, .sin_port = htons(port), .sin_addr = {inet_addr(host)}};
}

// Waits until the program listens.
static int connect_to_program(int port) {
  struct sockaddr_in address = address_of("127.0.0.2", port);
  for (;; usleep(20000)) {
    int program = socket(AF_INET, SOCK_STREAM, 0);
    if (connect(program, (struct sockaddr *)&address, sizeof address) == 0) return program;
    close(program);
  }
}

static void relay(int port) {
  // The program listens first, because RabbitMQ refuses a port that is in use on any address.
  close(connect_to_program(port));
  struct sockaddr_in address = address_of("127.0.0.1", port);
  int listener = socket(AF_INET, SOCK_STREAM, 0);
  setsockopt(listener, SOL_SOCKET, SO_REUSEADDR, &(int){1}, sizeof(int));
  if (bind(listener, (struct sockaddr *)&address, sizeof address) < 0 || listen(listener, SOMAXCONN) < 0)
    err(1, "Cannot listen on port %d", port);
  for (;;) {
    int peer = accept(listener, NULL, NULL);
    if (peer < 0) err(1, "Cannot accept a connection on port %d", port);
    int program = connect_to_program(port);
    start_forwarding(peer, program);
    start_forwarding(program, peer);
    close(peer);
    close(program);
  }
}

int main(int count, char **arguments) {
  if (count < 5) errx(64, "Give HOP_US SYNC_US PORT PROGRAM ARGUMENT...");
  hop_us = atol(arguments[1]);
  sync_us = atol(arguments[2]);
  int syncs = intercept_syncs();
  pid_t program = getpid(), child = fork();
  if (child < 0) err(1, "Cannot fork");
  if (child > 0) {
    // The program keeps this process id, so the benchmark measures and kills it as usual.
    execvp(arguments[4], arguments + 4);
    err(1, "Cannot start %s", arguments[4]);
  }
  prctl(PR_SET_PDEATHSIG, SIGKILL);
  if (getppid() != program) return 0;
  // By default, Linux may add 50 µs to each wait.
  prctl(PR_SET_TIMERSLACK, 1);
  for (int started = 0; started < overlapping_syncs; started++) start_thread(hold_syncs, &syncs);
  relay(atoi(arguments[3]));
}
