#pragma once

#include <algorithm>
#include <memory>
#include <mutex>
#include <vector>

#include "hashindex.h"
#include "key.h"
#include "sort.h"

namespace miruvor {

// Run is a sorted list of entries. It never changes, so iterators share it without a lock.
using Run = std::shared_ptr<const std::vector<Entry>>;

// Runs orders the entries of an index on demand. It is safe for concurrent use, and blocks
// neither inserts nor gets while it sorts.
class Runs {
public:
	// update returns runs that hold every entry of the index exactly once.
	std::vector<Run> update(HashIndex &index) {
		std::lock_guard lock(mutex);
		std::vector<Entry> added = index.after(covered);
		if (added.empty()) return runs;
		covered += added.size();
		Sorter::sort(added);
		for (; !runs.empty() && runs.back()->size() < growth * added.size(); runs.pop_back()) {
			added = merge(*runs.back(), added);
		}
		runs.push_back(std::make_shared<const std::vector<Entry>>(std::move(added)));
		return runs;
	}

private:
	// Each run is this many times as long as the next: a million entries make at most seven.
	static constexpr size_t growth = 8;

	static std::vector<Entry> merge(const std::vector<Entry> &a, const std::vector<Entry> &b) {
		std::vector<Entry> both(a.size() + b.size());
		std::merge(a.begin(), a.end(), b.begin(), b.end(), both.begin(), precedes);
		return both;
	}

	std::mutex mutex;
	std::vector<Run> runs; // longest first
	size_t covered = 0;    // entries of the index that are in runs
};

} // namespace miruvor
