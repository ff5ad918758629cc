#pragma once

#include <rocksdb/memtablerep.h>

#include <algorithm>
#include <vector>

#include "key.h"
#include "runs.h"

namespace miruvor {

// MergingIterator walks several runs as one.
//
// Invariant: each cursor is at the first entry of its run that does not precede the current
// entry. This holds in both directions, so turning around needs no seek.
class MergingIterator final : public rocksdb::MemTableRep::Iterator {
public:
	explicit MergingIterator(std::vector<Run> runs) {
		cursors.reserve(runs.size());
		for (Run &run : runs) cursors.push_back({std::move(run), {}});
	}

	bool Valid() const override { return current != nullptr; }
	const char *key() const override { return *current->at; }

	void Next() override {
		++current->at;
		if (current->run->end() - current->at > prefetchDistance) __builtin_prefetch(current->at[prefetchDistance]);
		selectLeast();
	}

	void Prev() override {
		current = nullptr;
		for (Cursor &c : cursors) {
			if (c.at != c.run->begin() && (!current || precedes(current->at[-1], c.at[-1]))) current = &c;
		}
		if (current) --current->at;
	}

	void Seek(const rocksdb::Slice &internal, const char *entry) override {
		const Key target = targetOf(internal, entry);
		skipWhile([&](Entry e) { return Key::of(e) < target; });
		selectLeast();
	}

	void SeekForPrev(const rocksdb::Slice &internal, const char *entry) override {
		const Key target = targetOf(internal, entry);
		skipWhile([&](Entry e) { return !(target < Key::of(e)); });
		Prev();
	}

	void SeekToFirst() override {
		for (Cursor &c : cursors) c.at = c.run->begin();
		selectLeast();
	}

	void SeekToLast() override {
		for (Cursor &c : cursors) c.at = c.run->end();
		Prev();
	}

private:
	static constexpr int prefetchDistance = 4;

	struct Cursor {
		Run run;
		std::vector<Entry>::const_iterator at;
	};

	// RocksDB passes the target of a seek in either form.
	static Key targetOf(const rocksdb::Slice &internal, Entry entry) {
		return entry ? Key::of(entry) : Key::ofInternal(internal.data(), internal.size());
	}

	template <typename Predicate> void skipWhile(Predicate skip) {
		for (Cursor &c : cursors) c.at = std::partition_point(c.run->begin(), c.run->end(), skip);
	}

	void selectLeast() {
		current = nullptr;
		for (Cursor &c : cursors) {
			if (c.at != c.run->end() && (!current || precedes(*c.at, *current->at))) current = &c;
		}
	}

	std::vector<Cursor> cursors;
	Cursor *current = nullptr;
};

} // namespace miruvor
