#pragma once

#include <algorithm>
#include <atomic>
#include <memory>
#include <mutex>
#include <vector>

#include "hashindex.h"
#include "key.h"
#include "sort.h"

namespace miruvor {

// Run is a sorted list of entries. Neither a run nor a list of runs ever changes, so iterators
// share them without a lock.
using Run = std::shared_ptr<const std::vector<Entry>>;
using RunList = std::shared_ptr<const std::vector<Run>>;

// entriesOrdered counts the entries that all memtables have sorted or merged. Tests measure work by it.
inline std::atomic<uint64_t> entriesOrdered{0};

// Limits bound the work of one call of Runs.
struct Limits {
	size_t sorted = 8 << 10;  // one or two milliseconds
	size_t merged = 64 << 10; // about as long; no run is longer
};

// Runs orders the entries of an index in bounded steps. It is safe for concurrent use.
//
// An applier opens iterators too, and its shards take no writes while it sorts or waits for
// another thread that does. So no call may do work in proportion to the memtable:
//
//   - A writer sorts the new entries when they reach the limit. A flush would have to sort them anyway.
//   - A reader sorts the rest. It also merges runs, up to the limit, so that seeks search few of them.
//     Later readers go on where it has stopped.
//
// Gets never wait for either, and inserts only when they reach the limit.
class Runs {
public:
	explicit Runs(HashIndex &source, Limits bounds = {}) : index(source), limits(bounds) {}

	// inserted must follow each insert into the index.
	void inserted() {
		if (unsorted() < limits.sorted) return;
		std::lock_guard lock(mutex);
		// cppcheck-suppress identicalConditionAfterEarlyExit ; another thread may have sorted them
		if (unsorted() < limits.sorted) return;
		std::vector<Run> next = *runs;
		next.push_back(sortNew());
		publish(std::move(next));
	}

	// all returns runs that hold every entry of the index exactly once.
	RunList all() {
		std::lock_guard lock(mutex);
		const size_t budget = merging.load(std::memory_order_relaxed) ? limits.merged : 0;
		if (unsorted() == 0 && nextMerge(*runs, budget) == 0) return runs;
		std::vector<Run> next;
		next.reserve(runs->size() + 1);
		next = *runs;
		if (unsorted() > 0) next.push_back(sortNew());
		mergeWithin(next, budget);
		publish(std::move(next));
		return runs;
	}

	// stopMerging is for a memtable that is about to be flushed, and so has few seeks left.
	void stopMerging() { merging.store(false, std::memory_order_relaxed); }

private:
	// Neighbours are merged unless the older is this many times as long as the newer.
	static constexpr size_t growth = 8;

	size_t unsorted() const {
		const size_t inRuns = covered.load(); // first, or it could exceed the size
		return index.size() - inRuns;
	}

	Run sortNew() {
		std::vector<Entry> added = index.after(covered);
		Sorter::sort(added);
		covered += added.size(); // not earlier, or writers could add as much again during the sort
		return runOf(std::move(added));
	}

	static void mergeWithin(std::vector<Run> &runs, size_t budget) {
		while (const size_t at = nextMerge(runs, budget)) {
			runs[at - 1] = runOf(merge(*runs[at - 1], *runs[at]));
			runs.erase(runs.begin() + at);
			budget -= runs[at - 1]->size();
		}
	}

	// nextMerge returns the newest run that should join the one before it, or 0 if there is none.
	static size_t nextMerge(const std::vector<Run> &runs, size_t budget) {
		for (size_t at = runs.size(); at-- > 1;) {
			const size_t older = runs[at - 1]->size(), newer = runs[at]->size();
			if (older < growth * newer && older + newer <= budget) return at;
		}
		return 0;
	}

	static Run runOf(std::vector<Entry> sorted) {
		entriesOrdered.fetch_add(sorted.size(), std::memory_order_relaxed);
		return std::make_shared<const std::vector<Entry>>(std::move(sorted));
	}

	void publish(std::vector<Run> next) { runs = std::make_shared<const std::vector<Run>>(std::move(next)); }

	HashIndex &index;
	const Limits limits;
	std::atomic<bool> merging{true};

	std::mutex mutex;
	RunList runs = std::make_shared<const std::vector<Run>>(); // oldest first
	std::atomic<size_t> covered{0};                            // entries of the index that are in runs
};

} // namespace miruvor
