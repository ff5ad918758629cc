#pragma once

#include <endian.h>

#include <algorithm>
#include <cstring>
#include <vector>

#include "key.h"

namespace miruvor {

// Sorter orders entries by seven bytes of their keys at a time. It compares numbers in one
// array, which is faster than comparing keys that are spread over the memtable.
class Sorter {
public:
	static void sort(std::vector<Entry> &entries) {
		if (std::ssize(entries) < minItems) return std::sort(entries.begin(), entries.end(), precedes);
		std::vector<Item> items(entries.size());
		std::transform(entries.begin(), entries.end(), items.begin(), [](Entry e) { return Item{0, e}; });
		sortFrom(0, items.data(), items.data() + items.size());
		std::transform(items.begin(), items.end(), entries.begin(), [](const Item &i) { return i.entry; });
	}

private:
	static constexpr size_t digitBytes = 7;
	static constexpr size_t maxOffset = 16 * digitBytes; // bounds the recursion
	static constexpr ptrdiff_t minItems = 4;

	struct Item {
		uint64_t digit;
		Entry entry;
	};

	// sortFrom sorts items whose keys share the first offset bytes, or are equal and shorter.
	static void sortFrom(size_t offset, Item *begin, Item *end) {
		if (end - begin < minItems || offset == maxOffset) {
			std::sort(begin, end, [](const Item &a, const Item &b) { return precedes(a.entry, b.entry); });
			return;
		}
		for (Item *i = begin; i != end; i++) i->digit = digitOf(Key::of(i->entry), offset);
		const auto byDigit = [](const Item &a, const Item &b) { return a.digit < b.digit; };
		if (!std::is_sorted(begin, end, byDigit)) std::sort(begin, end, byDigit);
		while (begin != end) {
			Item *next = std::find_if(begin, end, [&](const Item &i) { return i.digit != begin->digit; });
			sortFrom(offset + digitBytes, begin, next);
			begin = next;
		}
	}

	// A digit is the bytes at offset, padded with zeros, and then their count: "a" precedes
	// "a\0". Beyond the end of the key, it orders the versions.
	static uint64_t digitOf(const Key &key, size_t offset) {
		if (offset > key.user.size()) return ~key.sequence;
		const size_t count = std::min(digitBytes, key.user.size() - offset);
		uint64_t bytes = 0;
		std::memcpy(&bytes, key.user.data() + offset, count);
		return be64toh(bytes) | count;
	}
};

// merge returns the entries of two sorted lists, in order.
inline std::vector<Entry> merge(const std::vector<Entry> &first, const std::vector<Entry> &second) {
	const Entry *a = first.data(), *aEnd = a + first.size();
	const Entry *b = second.data(), *bEnd = b + second.size();
	for (ptrdiff_t n = 0; n <= prefetchDistance && n < aEnd - a; n++) __builtin_prefetch(a[n]);
	std::vector<Entry> both;
	both.reserve(first.size() + second.size());
	while (a != aEnd && b != bEnd) {
		if (precedes(*a, *b)) {
			both.push_back(*a++);
			prefetchAhead(a, aEnd);
		} else {
			both.push_back(*b++);
			prefetchAhead(b, bEnd);
		}
	}
	both.insert(both.end(), a, aEnd);
	both.insert(both.end(), b, bEnd);
	return both;
}

} // namespace miruvor
