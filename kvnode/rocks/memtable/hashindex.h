#pragma once

#include <algorithm>
#include <array>
#include <atomic>
#include <mutex>
#include <random>
#include <span>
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
		unlinked[entries.size() - older.size()] = {hash, key.sequence};
		entries.push_back(entry);
		if (entries.size() - older.size() == unlinked.size()) linkAll();
		entryCount.store(entries.size(), std::memory_order_release);

		// Each entry will also be in a sorted run.
		const size_t perEntry = 2 * sizeof(Entry) + sizeof(uint32_t);
		usedBytes.store(slots.size() * sizeof(Slot) + entries.size() * perEntry, std::memory_order_relaxed);
	}

	// find returns the newest entry of the user key that is not newer than key, or null.
	Entry find(const Key &key) {
		const uint32_t hash = hashOf(key);
		std::lock_guard lock(mutex);
		linkAll();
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

	size_t size() const { return entryCount.load(std::memory_order_acquire); }
	size_t bytes() const { return usedBytes.load(std::memory_order_relaxed); }

private:
	static constexpr uint32_t none = UINT32_MAX;

	struct Slot {
		uint32_t hash = 0;
		uint32_t newest = none; // the start of the chain, as a position in entries
	};

	struct Unlinked {
		uint32_t hash;
		uint64_t sequence;
	};

	// linkAll puts the newest entries into their chains. Their slots are rarely in the processor's
	// cache, and several load in the time of one.
	void linkAll() {
		const std::span waiting(unlinked.data(), entries.size() - older.size());
		for (const Unlinked &u : waiting) __builtin_prefetch(&slots[u.hash & (slots.size() - 1)]);
		for (const Unlinked &u : waiting) linkNext(u);
	}

	void linkNext(const Unlinked &key) {
		if (4 * usedSlots >= 3 * slots.size()) grow();
		Slot &slot = slotOf(key.hash);
		if (slot.newest == none) {
			slot.hash = key.hash;
			usedSlots++;
		}

		const uint32_t added = older.size();
		older.push_back(none);
		uint32_t *link = &slot.newest;
		if (key.sequence < highestSequence) { // concurrent batches arrive in any order
			while (*link != none && Key::of(entries[*link]).sequence > key.sequence) link = &older[*link];
		}
		older[added] = *link;
		*link = added;
		highestSequence = std::max(highestSequence, key.sequence);
	}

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
	std::vector<uint32_t> older;                     // for each linked entry, the next in its chain
	std::array<Unlinked, 16> unlinked;               // for the entries after those
	std::vector<Slot> slots = std::vector<Slot>(16); // a power of two, never full
	size_t usedSlots = 0;
	uint64_t highestSequence = 0;

	std::atomic<size_t> entryCount{0}, usedBytes{0};
};

} // namespace miruvor
