#pragma once

#include <endian.h>

#include <cstddef>
#include <cstdint>
#include <cstring>
#include <string_view>

namespace miruvor {

// Entry points to one write in RocksDB's arena, which never moves or changes it:
//
//	varint32 length | user key | u64 (sequence << 8 | type) | varint32 length | value
//
// The first length covers the next two fields, the internal key.
using Entry = const char *;

// Key identifies an entry. The order is by user key, then newest first.
struct Key {
	std::string_view user;
	uint64_t sequence;

	static Key ofInternal(const char *data, size_t length) {
		uint64_t trailer;
		length -= sizeof trailer;
		std::memcpy(&trailer, data + length, sizeof trailer);
		return {{data, length}, le64toh(trailer) >> 8};
	}

	static Key of(Entry entry) {
		size_t length = 0;
		for (int shift = 0;; shift += 7) {
			const uint8_t byte = *entry++;
			length |= size_t{byte & 0x7fu} << shift;
			if (byte < 0x80) return ofInternal(entry, length);
		}
	}

	bool operator<(const Key &other) const {
		const int order = user.compare(other.user);
		return order != 0 ? order < 0 : sequence > other.sequence;
	}
};

// Most comparisons would wait for memory, so a walk over entries loads them this far ahead.
constexpr ptrdiff_t prefetchDistance = 8;

inline void prefetchAhead(const Entry *at, const Entry *end) {
	if (end - at > prefetchDistance) __builtin_prefetch(at[prefetchDistance]);
}

inline bool precedes(Entry a, Entry b) { return Key::of(a) < Key::of(b); }

} // namespace miruvor
