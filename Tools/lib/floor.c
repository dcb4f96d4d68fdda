// The floors of Tools/bench: the least that a program on a client's node can cost.
//
//   floor serve ADDRESS DIRECTORY   exports a directory that does not change as /env, read-only
//   floor relay ADDRESS SERVER      passes the bytes of each connection on without reading them
//
// Both listen on port 2049 and have one thread. The server checks no rights, keeps no state of its
// clients and never recalls the delegations that it grants, so use it only for measurements.
#define _GNU_SOURCE
#include <arpa/inet.h>
#include <dirent.h>
#include <endian.h>
#include <err.h>
#include <fcntl.h>
#include <netinet/tcp.h>
#include <signal.h>
#include <stdint.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/epoll.h>
#include <sys/mman.h>
#include <sys/stat.h>
#include <unistd.h>

enum { BUFFER_BYTES = 4 << 20, READ_BYTES = 1 << 20, ENTRY_LIMIT = 1 << 18, SOCKET_LIMIT = 1024 };

// The numbers of RFC 8881 and RFC 9754.
enum Status {
  OK = 0, NOENT = 2, NOTDIR = 20, ISDIR = 21, INVAL = 22, ROFS = 30, STALE = 70, NOTSUPP = 10004,
  SYMLINK = 10029
};
enum Operation {
  ACCESS = 3, CLOSE = 4, DELEGRETURN = 8, GETATTR = 9, GETFH = 10, LOOKUP = 15, OPEN = 18,
  PUTFH = 22, PUTROOTFH = 24, READ = 25, READDIR = 26, READLINK = 27, BIND_CONN_TO_SESSION = 41,
  EXCHANGE_ID = 42, CREATE_SESSION = 43, DESTROY_SESSION = 44, SECINFO_NO_NAME = 52, SEQUENCE = 53,
  DESTROY_CLIENTID = 57, RECLAIM_COMPLETE = 58
};
enum Attribute {
  SUPPORTED_ATTRS = 0, TYPE = 1, FH_EXPIRE_TYPE = 2, CHANGE = 3, SIZE = 4, LINK_SUPPORT = 5,
  SYMLINK_SUPPORT = 6, FSID = 8, LEASE_TIME = 10, RDATTR_ERROR = 11, FILEHANDLE = 19, FILEID = 20,
  MAXFILESIZE = 27, MAXNAME = 29, MAXREAD = 30, MAXWRITE = 31, MODE = 33, NUMLINKS = 35, OWNER = 36,
  OWNER_GROUP = 37, RAWDEV = 41, SPACE_USED = 45, TIME_ACCESS = 47, TIME_METADATA = 52,
  TIME_MODIFY = 53, MOUNTED_ON_FILEID = 55, OPEN_ARGUMENTS = 86
};
enum { WANT_MASK = 0xff00, WANT_NO_DELEG = 0x400, WANT_OPEN_XOR_DELEGATION = 0x200000 };

static const enum Attribute attributes[] = {
    SUPPORTED_ATTRS, TYPE, FH_EXPIRE_TYPE, CHANGE, SIZE, LINK_SUPPORT, SYMLINK_SUPPORT, FSID,
    LEASE_TIME, RDATTR_ERROR, FILEHANDLE, FILEID, MAXFILESIZE, MAXNAME, MAXREAD, MAXWRITE, MODE,
    NUMLINKS, OWNER, OWNER_GROUP, RAWDEV, SPACE_USED, TIME_ACCESS, TIME_METADATA, TIME_MODIFY,
    MOUNTED_ON_FILEID, OPEN_ARGUMENTS};

typedef struct { uint32_t words[3]; } Mask;

// An entry's filehandle is its index. The children of a directory are adjacent and sorted.
typedef struct {
  char *path, *name, *contents;
  struct stat status;
  uint32_t first_child, child_count;
} Entry;

// A position in a request, and the end of that request.
typedef struct { const uint8_t *at, *end; } Input;

static Entry entries[ENTRY_LIMIT];
static uint32_t entry_count, serial;
static Mask supported;
static uint8_t output[BUFFER_BYTES], *written;
// The data of a READ, which follows the output without a copy.
static struct iovec data;

// XDR

static const void *take(Input *input, size_t count) {
  size_t padded = (count + 3) & ~(size_t)3;
  if (padded > (size_t)(input->end - input->at)) errx(1, "a request is truncated");
  input->at += padded;
  return input->at - padded;
}

static uint32_t take_word(Input *input) {
  uint32_t word;
  memcpy(&word, take(input, 4), 4);
  return be32toh(word);
}

static uint64_t take_long(Input *input) {
  uint64_t high = take_word(input);
  return high << 32 | take_word(input);
}

static Mask take_mask(Input *input) {
  Mask mask = {{0}};
  for (uint32_t count = take_word(input), index = 0; index < count; index++) {
    uint32_t word = take_word(input);
    if (index < 3) mask.words[index] = word & supported.words[index];
  }
  return mask;
}

static void set_word(uint8_t *place, uint32_t word) {
  word = htobe32(word);
  memcpy(place, &word, 4);
}

#define EMIT(...) emit((const uint32_t[]){__VA_ARGS__}, sizeof((const uint32_t[]){__VA_ARGS__}) / 4)
#define HALVES(value) (uint32_t)((uint64_t)(value) >> 32), (uint32_t)(value)

static inline void emit(const uint32_t *words, size_t count) {
  for (size_t index = 0; index < count; index++, written += 4) set_word(written, words[index]);
}

static void emit_bytes(const void *bytes, size_t count) {
  written = mempcpy(written, bytes, count);
  while (count++ % 4) *written++ = 0;
}

static void emit_text(const char *text) {
  EMIT(strlen(text));
  emit_bytes(text, strlen(text));
}

// The tree

static int is_listed(const struct dirent *entry) {
  return strcmp(entry->d_name, ".") && strcmp(entry->d_name, "..");
}

static void add_entry(char *path, char *name) {
  if (entry_count == ENTRY_LIMIT) errx(1, "the directory has too many entries");
  entries[entry_count] = (Entry){.path = path, .name = name};
  if (lstat(path, &entries[entry_count++].status)) err(1, "%s", path);
}

static void load_tree(char *root) {
  add_entry(root, "");
  entries[0].first_child = entries[0].child_count = 1;
  add_entry(root, "env");
  for (Entry *parent = entries + 1; parent < entries + entry_count; parent++) {
    if (!S_ISDIR(parent->status.st_mode)) continue;
    struct dirent **names;
    // Without setlocale(3), alphasort compares bytes.
    int count = scandir(parent->path, &names, is_listed, alphasort);
    if (count < 0) err(1, "%s", parent->path);
    parent->first_child = entry_count;
    parent->child_count = count;
    for (int index = 0; index < count; index++) {
      char *path;
      if (asprintf(&path, "%s/%s", parent->path, names[index]->d_name) < 0) err(1, "asprintf");
      add_entry(path, names[index]->d_name);
    }
  }
}

static int compare_name(const void *name, const void *entry) {
  return strcmp(name, ((const Entry *)entry)->name);
}

static enum Status look_up(Input *input, Entry **current) {
  char name[256];
  uint32_t length = take_word(input);
  if (length >= sizeof name) return NOENT;
  *(char *)mempcpy(name, take(input, length), length) = 0;
  Entry *parent = *current;
  if (!S_ISDIR(parent->status.st_mode)) return NOTDIR;
  Entry *children = entries + parent->first_child;
  Entry *found = bsearch(name, children, parent->child_count, sizeof *found, compare_name);
  if (found) *current = found;
  return found ? OK : NOENT;
}

static const char *contents_of(Entry *entry) {
  if (entry->contents) return entry->contents;
  int file = open(entry->path, O_RDONLY);
  entry->contents = mmap(NULL, entry->status.st_size, PROT_READ, MAP_SHARED, file, 0);
  if (entry->contents == MAP_FAILED) err(1, "%s", entry->path);
  close(file);
  return entry->contents;
}

static void emit_attribute(const Entry *entry, enum Attribute attribute) {
  const struct stat *status = &entry->status;
  uint32_t number = entry - entries;
  switch (attribute) {
  case SUPPORTED_ATTRS: EMIT(3, supported.words[0], supported.words[1], supported.words[2]); break;
  case TYPE: EMIT(S_ISDIR(status->st_mode) ? 2 : S_ISLNK(status->st_mode) ? 5 : 1); break;
  case FH_EXPIRE_TYPE: case RDATTR_ERROR: EMIT(0); break;
  case LINK_SUPPORT: case SYMLINK_SUPPORT: case NUMLINKS: EMIT(1); break;
  case CHANGE: EMIT(status->st_ctim.tv_sec, status->st_ctim.tv_nsec); break;
  case SIZE: case SPACE_USED: EMIT(HALVES(status->st_size)); break;
  case FSID: EMIT(0, 1, 0, 1); break;
  case LEASE_TIME: EMIT(90); break;
  case FILEHANDLE: EMIT(4, number); break;
  case FILEID: case MOUNTED_ON_FILEID: EMIT(0, number + 2); break;
  case MAXFILESIZE: EMIT(HALVES(INT64_MAX)); break;
  case MAXNAME: EMIT(255); break;
  case MAXREAD: case MAXWRITE: EMIT(0, READ_BYTES); break;
  case MODE: EMIT(status->st_mode & 07777); break;
  case OWNER: case OWNER_GROUP: emit_text("0"); break;
  case RAWDEV: EMIT(0, 0); break;
  case TIME_ACCESS: case TIME_METADATA: case TIME_MODIFY:
    EMIT(HALVES(status->st_mtim.tv_sec), status->st_mtim.tv_nsec);
    break;
  // Reading, no denial, OPEN_XOR_DELEGATION, the claims NULL and FH, and no way to create.
  case OPEN_ARGUMENTS: EMIT(1, 1 << 1, 1, 1, 1, 1 << 21, 1, 1 | 1 << 4, 0); break;
  }
}

static void emit_attributes(const Entry *entry, Mask mask) {
  EMIT(3, mask.words[0], mask.words[1], mask.words[2], 0);
  uint8_t *start = written;
  for (int index = 0; index < 3; index++)
    for (uint32_t bits = mask.words[index]; bits; bits &= bits - 1)
      emit_attribute(entry, 32 * index + __builtin_ctz(bits));
  set_word(start - 4, written - start);
}

// Operations

static enum Status open_file(Input *input, Entry **current) {
  take_word(input);
  uint32_t access = take_word(input);
  take(input, 12);
  take(input, take_word(input));
  if (take_word(input) || (access & 3) != 1) return ROFS;
  uint32_t claim = take_word(input);
  enum Status status = claim == 0 ? look_up(input, current) : claim == 4 ? OK : NOTSUPP;
  if (status) return status;
  mode_t mode = (*current)->status.st_mode;
  if (!S_ISREG(mode)) return S_ISDIR(mode) ? ISDIR : SYMLINK;
  int delegates = (access & WANT_MASK) != WANT_NO_DELEG;
  int has_no_open = delegates && access & WANT_OPEN_XOR_DELEGATION;
  if (has_no_open) EMIT(0, 0, 0, 0);
  else EMIT(1, 1, 0, ++serial);
  EMIT(0, 0, 0, 0, 0, has_no_open ? 0x14 : 4, 0, delegates);
  if (!delegates) return OK;
  EMIT(1, 2, 0, *current - entries, 0, 0, 0, 0);
  emit_text("EVERYONE@");
  return OK;
}

static enum Status read_file(Input *input, Entry *file) {
  take(input, 16);
  uint64_t offset = take_long(input), count = take_word(input), size = file->status.st_size;
  if (!S_ISREG(file->status.st_mode)) return INVAL;
  if (offset > size) offset = size;
  if (count > size - offset) count = size - offset;
  EMIT(offset + count == size, count);
  if (count) data = (struct iovec){(char *)contents_of(file) + offset, count};
  return OK;
}

static enum Status read_directory(Input *input, const Entry *directory) {
  // Linux keeps the cookies 1 and 2 for itself.
  uint64_t cookie = take_long(input), next = cookie ? cookie - 2 : 0;
  take(input, 12);
  uint32_t limit = take_word(input);
  const uint8_t *end = written + (limit < READ_BYTES ? limit : READ_BYTES) - 8;
  Mask mask = take_mask(input);
  EMIT(0, 0);
  for (; next < directory->child_count; next++) {
    uint8_t *start = written;
    EMIT(1, HALVES(next + 3));
    emit_text(entries[directory->first_child + next].name);
    emit_attributes(entries + directory->first_child + next, mask);
    if (written <= end) continue;
    written = start;
    break;
  }
  EMIT(0, next >= directory->child_count);
  return OK;
}

static void create_session(Input *input) {
  const void *client = take(input, 8);
  uint32_t sequence = take_word(input), flags = take_word(input);
  emit_bytes(client, 8);
  EMIT(0, ++serial, sequence, flags & 2);
  for (int channel = 0; channel < 2; channel++) {
    emit_bytes(take(input, 24), 24);
    take(input, 4 * (size_t)take_word(input));
    EMIT(0);
  }
}

static enum Status perform(enum Operation operation, Input *input, Entry **current) {
  char target[4096];
  uint32_t word;
  switch (operation) {
  case SEQUENCE:
    emit_bytes(take(input, 24), 24);
    take(input, 8);
    EMIT(63, 63, 0);
    return OK;
  case PUTROOTFH: *current = entries; return OK;
  case PUTFH:
    if (take_word(input) != 4 || (word = take_word(input)) >= entry_count) return STALE;
    *current = entries + word;
    return OK;
  case GETFH: emit_attribute(*current, FILEHANDLE); return OK;
  case LOOKUP: return look_up(input, current);
  case GETATTR: emit_attributes(*current, take_mask(input)); return OK;
  case ACCESS:
    word = take_word(input);
    EMIT(word, word & 0x23);
    return OK;
  case OPEN: return open_file(input, current);
  case READ: return read_file(input, *current);
  case READDIR: return read_directory(input, *current);
  case READLINK:
    word = readlink((*current)->path, target, sizeof target);
    if (word > sizeof target) return INVAL;
    EMIT(word);
    emit_bytes(target, word);
    return OK;
  case CLOSE:
    take(input, 20);
    EMIT(UINT32_MAX, 0, 0, 0);
    return OK;
  case DELEGRETURN: take(input, 16); return OK;
  case SECINFO_NO_NAME: take(input, 4); EMIT(1, 1); return OK;
  case RECLAIM_COMPLETE: take(input, 4); return OK;
  // These are the last operations of their COMPOUNDs.
  case EXCHANGE_ID:
    EMIT(0, ++serial, 1, 0x10000, 0, 0, getpid());
    for (int name = 0; name < 2; name++) emit_text("floor");
    EMIT(0);
    return OK;
  case CREATE_SESSION: create_session(input); return OK;
  case BIND_CONN_TO_SESSION: emit_bytes(take(input, 16), 16); EMIT(3, 0); return OK;
  case DESTROY_SESSION: case DESTROY_CLIENTID: return OK;
  }
  return NOTSUPP;
}

static void answer(int socket, Input input) {
  written = output;
  data = (struct iovec){0};
  EMIT(0, take_word(&input), 1, 0, 0, 0, 0);
  take(&input, 16);
  uint32_t procedure = take_word(&input);
  for (int part = 0; part < 2; part++) {
    take_word(&input);
    take(&input, take_word(&input));
  }
  if (procedure) {
    uint8_t *header = written;
    EMIT(0, 0, 0);
    take(&input, take_word(&input));
    take_word(&input);
    Entry *current = entries;
    enum Status status = OK;
    uint32_t count = take_word(&input), done = 0;
    for (; done < count && status == OK && !data.iov_len; done++) {
      uint32_t operation = take_word(&input);
      EMIT(operation, 0);
      uint8_t *place = written - 4;
      set_word(place, status = perform(operation, &input, &current));
    }
    set_word(header, status);
    set_word(header + 8, done);
  }
  struct iovec parts[] = {{output, written - output}, data, {"\0\0\0", -data.iov_len % 4}};
  set_word(output, 1u << 31 | (parts[0].iov_len + parts[1].iov_len + parts[2].iov_len - 4));
  // The socket blocks, so this sends everything unless the client has gone.
  sendmsg(socket, &(struct msghdr){.msg_iov = parts, .msg_iovlen = 3}, 0);
}

// Connections

static struct { uint8_t *bytes; size_t count; int partner; } connections[SOCKET_LIMIT];

// Answers the complete requests that a connection has received.
static void answer_all(int socket) {
  Input rest = {connections[socket].bytes, connections[socket].bytes + connections[socket].count};
  while (rest.end - rest.at >= 4) {
    Input record = rest;
    size_t length = take_word(&record) & INT32_MAX;
    if (length > (size_t)(record.end - record.at)) break;
    rest.at = record.end = record.at + length;
    answer(socket, record);
  }
  connections[socket].count = rest.end - rest.at;
  memmove(connections[socket].bytes, rest.at, connections[socket].count);
}

static struct sockaddr_in nfs_port(const char *address) {
  return (struct sockaddr_in){AF_INET, htons(2049), {inet_addr(address)}, {0}};
}

static void watch(int poller, int socket, int partner) {
  if (socket < 0 || socket >= SOCKET_LIMIT) err(1, "too many connections");
  setsockopt(socket, IPPROTO_TCP, TCP_NODELAY, &(int){1}, sizeof(int));
  if (!connections[socket].bytes) connections[socket].bytes = malloc(BUFFER_BYTES);
  connections[socket].count = 0;
  connections[socket].partner = partner;
  epoll_ctl(poller, EPOLL_CTL_ADD, socket, &(struct epoll_event){EPOLLIN, {.fd = socket}});
}

static void accept_client(int poller, int listener, const char *server) {
  int client = accept(listener, NULL, NULL), upstream = 0;
  if (server) {
    struct sockaddr_in address = nfs_port(server);
    upstream = socket(AF_INET, SOCK_STREAM, 0);
    if (bindresvport(upstream, NULL) || connect(upstream, (void *)&address, sizeof address))
      err(1, "%s", server);
    watch(poller, upstream, client);
  }
  watch(poller, client, upstream);
}

int main(int count, char **arguments) {
  if (count != 4) errx(2, "usage: floor serve ADDRESS DIRECTORY, or floor relay ADDRESS SERVER");
  int relays = !strcmp(arguments[1], "relay");
  for (size_t index = 0; index < sizeof attributes / sizeof *attributes; index++)
    supported.words[attributes[index] / 32] |= 1u << attributes[index] % 32;
  if (!relays) load_tree(arguments[3]);
  signal(SIGPIPE, SIG_IGN);
  struct sockaddr_in address = nfs_port(arguments[2]);
  int listener = socket(AF_INET, SOCK_STREAM, 0), poller = epoll_create1(0);
  setsockopt(listener, SOL_SOCKET, SO_REUSEADDR, &(int){1}, sizeof(int));
  if (bind(listener, (void *)&address, sizeof address) || listen(listener, 16)) err(1, "port 2049");
  watch(poller, listener, 0);
  puts("ready role=floor");
  fflush(stdout);
  for (struct epoll_event event;;) {
    if (epoll_wait(poller, &event, 1, -1) < 1) continue;
    int ready = event.data.fd, partner = connections[ready].partner;
    if (ready == listener) {
      accept_client(poller, listener, relays ? arguments[3] : NULL);
      continue;
    }
    size_t held = connections[ready].count;
    uint8_t *space = connections[ready].bytes + held;
    ssize_t received = read(ready, space, BUFFER_BYTES - held);
    if (received <= 0 || (partner && write(partner, space, received) < received)) {
      close(ready);
      if (partner) close(partner);
    } else if (!partner) {
      connections[ready].count += received;
      answer_all(ready);
    }
  }
}
