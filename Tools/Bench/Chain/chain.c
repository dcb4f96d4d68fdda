// The floor for the data paths of `Tools/bench compare`, which compiles this file.
//
//   p2pnfs-chain FILE DIRECTORY paths|storm
//
// It moves FILE along each path and does only the work per byte that the daemons must do:
//
//   origin   reads the file, computes each block's digest, and sends it over TLS 1.3
//   peer     decrypts, checks the digest, forwards over TLS if another peer follows, sends to its
//            client, computes XXH3 and appends to a cache file in DIRECTORY with O_DIRECT
//   cache    reads a cache file that is not in the page cache, checks XXH3, and sends it
//   client   discards most of the data like the load generator; in a storm it verifies all of it
//
// There are no requests, signatures, index or memory cache. The file is divided among independent
// chains of threads, so that all cores are busy while some threads wait for the disk. For each path
// the program prints its name, the elapsed seconds, and the CPU seconds of all but the clients.

#define _GNU_SOURCE
#define XXH_INLINE_ALL
#include <arpa/inet.h>
#include <errno.h>
#include <fcntl.h>
#include <limits.h>
#include <netinet/tcp.h>
#include <openssl/err.h>
#include <openssl/ssl.h>
#include <pthread.h>
#include <stdbool.h>
#include <string.h>
#include <unistd.h>
#include <xxhash.h>

enum {
  BLOCK_BYTES = 256 << 10,
  // The blocks in one READ, and in one write to the cache.
  BATCH = 4,
  BATCH_BYTES = BATCH * BLOCK_BYTES,
  // The load generator receives and verifies one reply in this many.
  CHECK_INTERVAL = 16,
  // Four TLS records. Larger buffers save system calls but cause more cache misses.
  TLS_BUFFER_BYTES = 66 << 10,
  CHAINS_PER_CORE = 2,
  STORM_PEERS = 4,
};

// One thread of a chain. A descriptor that it does not use is 0.
struct stage {
  enum role { ORIGIN, CACHE, PEER, CLIENT } role;
  // The range of batches that the chain carries.
  long first, end;
  int upstream, downstream, client, cache;
  double cpu_seconds;
  pthread_t thread;
};

static int file;
static const char *directory;
static bool is_storm;
static long batch_count;
// The expected values for each block, computed before anything is measured.
static struct expected {
  uint8_t digest[SHA256_DIGEST_LENGTH];
  uint64_t checksum;
} *expected;
static SSL_CTX *tls;
static pthread_barrier_t start;

static void require(bool condition, const char *what) {
  if (condition) return;
  fprintf(stderr, "p2pnfs-chain: cannot %s (last system error: %m)\n", what);
  ERR_print_errors_fp(stderr);
  _exit(1);
}

static double seconds(clockid_t clock) {
  struct timespec now;
  clock_gettime(clock, &now);
  return now.tv_sec + now.tv_nsec / 1e9;
}

static void digest(const uint8_t *block, uint8_t *result) { SHA256(block, BLOCK_BYTES, result); }

static void configure_tls(void) {
  EVP_PKEY *key = EVP_EC_gen("P-256");
  X509 *certificate = X509_new();
  tls = SSL_CTX_new(TLS_method());
  require(key && certificate && tls && X509_set_pubkey(certificate, key) &&
              X509_gmtime_adj(X509_getm_notBefore(certificate), 0) &&
              X509_gmtime_adj(X509_getm_notAfter(certificate), 3600) &&
              X509_sign(certificate, key, EVP_sha256()) &&
              SSL_CTX_use_certificate(tls, certificate) && SSL_CTX_use_PrivateKey(tls, key) &&
              SSL_CTX_set_min_proto_version(tls, TLS1_3_VERSION) &&
              SSL_CTX_set_ciphersuites(tls, "TLS_AES_128_GCM_SHA256"),
          "configure TLS");
  SSL_CTX_set_read_ahead(tls, 1);
  SSL_CTX_set_default_read_buffer_len(tls, TLS_BUFFER_BYTES);
}

// Writes are buffered, so that several TLS records share one system call.
static SSL *secure(int socket, int (*handshake)(SSL *)) {
  SSL *session = SSL_new(tls);
  BIO *buffer = BIO_new(BIO_f_buffer());
  require(session && buffer && BIO_set_write_buffer_size(buffer, TLS_BUFFER_BYTES), "allocate");
  SSL_set_bio(session, BIO_new_socket(socket, BIO_NOCLOSE),
              BIO_push(buffer, BIO_new_socket(socket, BIO_NOCLOSE)));
  require(handshake(session) == 1, "complete the TLS handshake");
  return session;
}

static void connect_pair(int *sender, int *receiver) {
  struct sockaddr_in address = {.sin_family = AF_INET, .sin_addr = {htonl(INADDR_LOOPBACK)}};
  struct sockaddr *name = (struct sockaddr *)&address;
  socklen_t length = sizeof address;
  int listener = socket(AF_INET, SOCK_STREAM, 0), on = 1;
  *receiver = socket(AF_INET, SOCK_STREAM, 0);
  require(!bind(listener, name, length) && !listen(listener, 1) &&
              !getsockname(listener, name, &length) && !connect(*receiver, name, length) &&
              (*sender = accept(listener, NULL, NULL)) > 0 &&
              !setsockopt(*sender, IPPROTO_TCP, TCP_NODELAY, &on, sizeof on),
          "connect over loopback");
  close(listener);
}

static int open_cache(int peer, int chain, int flags) {
  char path[PATH_MAX];
  snprintf(path, sizeof path, "%s/chain-%d-%d", directory, peer, chain);
  int cache = open(path, flags, 0600);
  if (cache < 0 && errno == EINVAL) cache = open(path, flags & ~O_DIRECT, 0600);
  require(cache > 0 && !fdatasync(cache) && !posix_fadvise(cache, 0, 0, POSIX_FADV_DONTNEED),
          "open a cache file");
  return cache;
}

// Obtains one block and does the hashing of the stage's role.
static void take(const struct stage *stage, SSL *upstream, long index, uint8_t *block) {
  switch (stage->role) {
    case ORIGIN:
      require(pread(file, block, BLOCK_BYTES, index * BLOCK_BYTES) == BLOCK_BYTES, "read the file");
      break;
    case CACHE:
      require(read(stage->cache, block, BLOCK_BYTES) == BLOCK_BYTES, "read the cache");
      break;
    case PEER:
      for (size_t done = 0, count; done < BLOCK_BYTES; done += count)
        require(SSL_read_ex(upstream, block + done, BLOCK_BYTES - done, &count), "receive a block");
      break;
    case CLIENT: {
      bool discards = !is_storm && index / BATCH % CHECK_INTERVAL;
      int flags = MSG_WAITALL | (discards ? MSG_TRUNC : 0);
      require(recv(stage->upstream, block, BLOCK_BYTES, flags) == BLOCK_BYTES, "receive a reply");
      if (discards) return;
    }
  }
  if (stage->role == PEER || (stage->role == ORIGIN && stage->downstream)) {
    uint8_t actual[SHA256_DIGEST_LENGTH];
    digest(block, actual);
    require(!memcmp(actual, expected[index].digest, sizeof actual), "verify a digest");
  }
  if (stage->role != ORIGIN)
    require(XXH3_64bits(block, BLOCK_BYTES) == expected[index].checksum, "verify a checksum");
}

static void *run_stage(void *argument) {
  struct stage *stage = argument;
  SSL *upstream = stage->role == PEER ? secure(stage->upstream, SSL_connect) : NULL;
  SSL *downstream = stage->downstream ? secure(stage->downstream, SSL_accept) : NULL;
  uint8_t *buffer = aligned_alloc(4096, BATCH_BYTES);
  require(buffer, "allocate");
  // The clock starts between the two waits.
  pthread_barrier_wait(&start);
  pthread_barrier_wait(&start);
  double before = seconds(CLOCK_THREAD_CPUTIME_ID);
  for (long index = stage->first * BATCH; index < stage->end * BATCH; index++) {
    uint8_t *block = buffer + (stage->role == PEER ? index % BATCH * BLOCK_BYTES : 0);
    take(stage, upstream, index, block);
    if (downstream)
      require(SSL_write(downstream, block, BLOCK_BYTES) == BLOCK_BYTES &&
                  BIO_flush(SSL_get_wbio(downstream)) == 1,
              "send a block");
    if (stage->client)
      require(write(stage->client, block, BLOCK_BYTES) == BLOCK_BYTES, "send a reply");
    if (stage->role == PEER && index % BATCH == BATCH - 1)
      require(write(stage->cache, buffer, BATCH_BYTES) == BATCH_BYTES, "write the cache");
  }
  stage->cpu_seconds = seconds(CLOCK_THREAD_CPUTIME_ID) - before;
  SSL_free(upstream);
  SSL_free(downstream);
  free(buffer);
  return NULL;
}

// Sends the file from node `source` through the next `peer_count` nodes. Node 0 is the origin; any
// other source reads the cache that an earlier call wrote. Each receiving peer has a client, and
// the source has one if there are no such peers.
static void measure(const char *name, int source, int peer_count) {
  cpu_set_t cores;
  require(!sched_getaffinity(0, sizeof cores, &cores), "count the cores");
  int chain_count = CHAINS_PER_CORE * CPU_COUNT(&cores), count = 0;
  struct stage *stages = calloc(chain_count * 2 * (peer_count + 1), sizeof *stages);
  require(stages, "allocate");
  for (int chain = 0; chain < chain_count; chain++) {
    long first = batch_count * chain / chain_count, end = batch_count * (chain + 1) / chain_count;
    struct stage *previous = NULL;
    for (int hop = 0; hop <= peer_count; hop++) {
      struct stage *node = &stages[count++];
      *node = (struct stage){hop ? PEER : source ? CACHE : ORIGIN, first, end};
      int flags = hop ? O_WRONLY | O_CREAT | O_TRUNC | O_DIRECT : O_RDONLY;
      if (node->role != ORIGIN) node->cache = open_cache(source + hop, chain, flags);
      if (previous) connect_pair(&previous->downstream, &node->upstream);
      previous = node;
      if (!hop && peer_count) continue;
      stages[count] = (struct stage){CLIENT, first, end};
      connect_pair(&node->client, &stages[count++].upstream);
    }
  }
  pthread_barrier_init(&start, NULL, count + 1);
  for (int i = 0; i < count; i++)
    require(!pthread_create(&stages[i].thread, NULL, run_stage, &stages[i]), "start a thread");
  pthread_barrier_wait(&start);
  double began = seconds(CLOCK_MONOTONIC), cpu_seconds = 0;
  pthread_barrier_wait(&start);
  for (int i = 0; i < count; i++) {
    pthread_join(stages[i].thread, NULL);
    if (stages[i].role != CLIENT) cpu_seconds += stages[i].cpu_seconds;
  }
  printf("%s %f %f\n", name, seconds(CLOCK_MONOTONIC) - began, cpu_seconds);
  pthread_barrier_destroy(&start);
  closefrom(file + 1);
  free(stages);
}

int main(int count, char **arguments) {
  is_storm = count == 4 && !strcmp(arguments[3], "storm");
  if (!is_storm && (count != 4 || strcmp(arguments[3], "paths"))) {
    fputs("usage: p2pnfs-chain FILE DIRECTORY paths|storm\n", stderr);
    return 64;
  }
  directory = arguments[2];
  file = open(arguments[1], O_RDONLY);
  batch_count = lseek(file, 0, SEEK_END) / BATCH_BYTES;
  require(batch_count > 0, "open a file of at least 1 MiB");
  expected = calloc(batch_count * BATCH, sizeof *expected);
  require(expected, "allocate");
  for (long index = 0; index < batch_count * BATCH; index++) {
    static uint8_t block[BLOCK_BYTES];
    take(&(struct stage){ORIGIN}, NULL, index, block);
    digest(block, expected[index].digest);
    expected[index].checksum = XXH3_64bits(block, BLOCK_BYTES);
  }
  configure_tls();
  if (is_storm) {
    measure("storm", 0, STORM_PEERS);
    return 0;
  }
  measure("direct", 0, 0);
  measure("origin", 0, 1);
  measure("peer", 1, 1);
  measure("disk", 2, 0);
}
