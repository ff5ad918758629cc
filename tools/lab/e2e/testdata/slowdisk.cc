// A disk that takes 100 ms for each write, from the moment on at which the file
// named by SLOWDISK_TRIGGER exists. Only files are slow, not sockets or pipes.
#ifndef _GNU_SOURCE
#define _GNU_SOURCE
#endif
#include <dlfcn.h>
#include <stdlib.h>
#include <sys/stat.h>
#include <sys/types.h>
#include <unistd.h>

static void delay(int fd) {
  static const char *trigger = getenv("SLOWDISK_TRIGGER");
  struct stat s;
  if (trigger && access(trigger, F_OK) == 0 && fstat(fd, &s) == 0 && S_ISREG(s.st_mode)) {
    usleep(100 * 1000);
  }
}

template <typename F> static F next(const char *name) { return reinterpret_cast<F>(dlsym(RTLD_NEXT, name)); }

extern "C" ssize_t write(int fd, const void *data, size_t n) {
  static auto real = next<ssize_t (*)(int, const void *, size_t)>("write");
  delay(fd);
  return real(fd, data, n);
}

extern "C" ssize_t pwrite64(int fd, const void *data, size_t n, off64_t at) {
  static auto real = next<ssize_t (*)(int, const void *, size_t, off64_t)>("pwrite64");
  delay(fd);
  return real(fd, data, n, at);
}

extern "C" int fdatasync(int fd) {
  static auto real = next<int (*)(int)>("fdatasync");
  delay(fd);
  return real(fd);
}
