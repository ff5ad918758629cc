package rocks

// glibc gives each thread a malloc arena, up to eight per core of the machine, whatever the CPU
// limit of a container. Memory that is free in one arena is of no use to the others. With 80
// threads and values of 256 KiB, an engine with a block cache of 48 MiB peaks at 330 MiB if each
// thread has an arena, and below 200 MiB with at most 16.
//
// The limit is set before Go starts its threads, because glibc reads it only once. A limit in
// the environment wins.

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

// trimArenas returns the free pages of the malloc arenas to the kernel. By itself, glibc shrinks an arena only from
// its end, so each arena would stay as large as it ever was. Cached blocks and memtables move between the arenas with
// the threads that allocate them, so the total would grow for hours.
func trimArenas() { C.trimArenas() }
