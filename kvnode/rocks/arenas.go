package rocks

// The C code below saves memory by limiting the number of malloc arenas, which are glibc's separate heaps. By default
// each thread gets an arena, up to eight per core of the machine, regardless of a container's CPU limit. One arena
// cannot use the free memory of another.
//
// For example, take 80 threads, values of 256 KiB and a block cache of 48 MiB. The engine peaks at 330 MiB with one
// arena per thread, but stays below 200 MiB with 16 arenas.
//
// The limit is set before Go starts its threads, because glibc reads it only once. A limit in an environment variable
// takes precedence.

/*
#include <malloc.h>
#include <stdlib.h>
#include <string.h>

__attribute__((constructor)) static void limitArenas(void) {
#ifdef M_ARENA_MAX
	const char *tunables = getenv("GLIBC_TUNABLES");
	if (getenv("MALLOC_ARENA_MAX") || (tunables && strstr(tunables, "arena_max"))) return;
	mallopt(M_ARENA_MAX, 8);
#endif
}

static void trimArenas(void) {
#ifdef __GLIBC__
	malloc_trim(0);
#endif
}
*/
import "C"

import "time"

// trimArenasEvery is how often free malloc memory is returned to the kernel. The interval is long, because each trim
// causes page faults afterwards.
const trimArenasEvery = 30 * time.Second

// trimArenas returns the free pages of malloc's arenas to the kernel. glibc frees only the pages at the end of an
// arena. Without this call, each arena would stay at its peak size, and the process would keep growing for hours.
func trimArenas() { C.trimArenas() }
