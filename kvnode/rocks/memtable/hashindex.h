#pragma once

#include <algorithm>
#include <atomic>
#include <mutex>
#include <random>
#include <vector>

#include "internals.h"
#include "key.h"

namespace miruvor {

// HashIndex holds entries in the order of arrival, and finds them by key. It is safe for
// concurrent use.
//
// Entries with the same hash form a chain, by descending sequence. So an insert compares no
// keys, and the many versions of a busy key slow down no other.
class HashIndex {
public:
	void insert(Entry entry) {
		const Key key = Key::of(entry);
		const uint32_t hash = hashOf(key);
		std::lock_guard lock(mutex);
		if (4 * usedSlots >= 3 * slots.size()) grow();
		Slot &slot = slotOf(hash);
		if (slot.newest == none) {
			slot.hash = hash;
			usedSlots++;
		}

		const uint32_t added = entries.size();
		entries.push_back(entry);
		older.push_back(none);
		uint32_t *link = &slot.newest;
		if (key.sequence < highestSequence) { // concurrent batches arrive in any order
			while (*link != none && Key::of(entries[*link]).sequence > key.sequence) link = &older[*link];
		}
		older[added] = *link;
		*link = added;
		highestSequence = std::max(highestSequence, key.sequence);

		// Each entry will also be in a sorted run.
		const size_t perEntry = 2 * sizeof(Entry) + sizeof(uint32_t);
		usedBytes.store(slots.size() * sizeof(Slot) + entries.size() * perEntry, std::memory_order_relaxed);
	}

	// find returns the newest entry of the user key that is not newer than key, or null.
	Entry find(const Key &key) {
		const uint32_t hash = hashOf(key);
		std::lock_guard lock(mutex);
		for (uint32_t at = slotOf(hash).newest; at != none; at = older[at]) {
			const Key found = Key::of(entries[at]);
			if (found.sequence <= key.sequence && found.user == key.user) return entries[at];
		}
		return nullptr;
	}

	// after returns all entries but the first count.
	std::vector<Entry> after(size_t count) {
		std::lock_guard lock(mutex);
		return {entries.begin() + count, entries.end()};
	}

	size_t bytes() const { return usedBytes.load(std::memory_order_relaxed); }

private:
	static constexpr uint32_t none = UINT32_MAX;

	struct Slot {
		uint32_t hash = 0;
		uint32_t newest = none; // the start of the chain, as a position in entries
	};

	// The seed is random, so that clients cannot choose keys that collide.
	static uint32_t hashOf(const Key &key) {
		static const uint64_t seed = uint64_t{std::random_device{}()} << 32 | std::random_device{}();
		return rocksdb::Hash64(key.user.data(), key.user.size(), seed);
	}

	// slotOf returns the slot of a hash, or the empty one that it would take.
	Slot &slotOf(uint32_t hash) {
		for (size_t at = hash;; at++) {
			Slot &slot = slots[at & (slots.size() - 1)];
			if (slot.newest == none || slot.hash == hash) return slot;
		}
	}

	void grow() {
		std::vector<Slot> previous(2 * slots.size());
		previous.swap(slots);
		for (const Slot &slot : previous) {
			if (slot.newest != none) slotOf(slot.hash) = slot;
		}
	}

	std::mutex mutex;
	std::vector<Entry> entries;
	std::vector<uint32_t> older;                     // for each entry, the next in its chain
	std::vector<Slot> slots = std::vector<Slot>(16); // a power of two, never full
	size_t usedSlots = 0;
	uint64_t highestSequence = 0;

	std::atomic<size_t> usedBytes{0};
};

} // namespace miruvor
