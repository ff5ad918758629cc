#pragma once

#include <rocksdb/memtablerep.h>

#include <algorithm>
#include <vector>

#include "key.h"
#include "runs.h"

namespace miruvor {

// MergingIterator walks several runs as one.
//
// Invariants, which hold in both directions, so turning around needs no seek:
//
//   - Each cursor is at the first entry of its run that does not precede the current entry.
//   - The cursors are in the order of their entries, so the first is at the current one.
class MergingIterator final : public rocksdb::MemTableRep::Iterator {
public:
	explicit MergingIterator(RunList list) : runs(std::move(list)) {
		cursors.reserve(runs->size());
		for (const Run &run : *runs) cursors.push_back({run->data(), run->data(), run->data() + run->size()});
	}

	bool Valid() const override { return valid; }
	const char *key() const override { return *cursors.front().at; }

	void Next() override {
		Cursor moved = cursors.front();
		++moved.at;
		prefetchAhead(moved.at, moved.end);
		const auto behind = std::upper_bound(cursors.begin() + 1, cursors.end(), moved);
		*std::move(cursors.begin() + 1, behind, cursors.begin()) = moved;
		valid = !cursors.front().ended();
	}

	void Prev() override {
		auto greatest = cursors.end();
		for (auto c = cursors.begin(); c != cursors.end(); c++) {
			if (c->at != c->begin && (greatest == cursors.end() || precedes(greatest->at[-1], c->at[-1]))) greatest = c;
		}
		valid = greatest != cursors.end();
		if (!valid) return;
		--greatest->at;
		std::rotate(cursors.begin(), greatest, greatest + 1);
	}

	void Seek(const rocksdb::Slice &internal, const char *entry) override {
		const Key target = targetOf(internal, entry);
		for (Cursor &c : cursors) c.skipWhile([&](Entry e) { return Key::of(e) < target; });
		orderCursors();
	}

	void SeekForPrev(const rocksdb::Slice &internal, const char *entry) override {
		const Key target = targetOf(internal, entry);
		for (Cursor &c : cursors) c.skipWhile([&](Entry e) { return !(target < Key::of(e)); });
		orderCursors();
		Prev();
	}

	void SeekToFirst() override {
		for (Cursor &c : cursors) c.at = c.begin;
		orderCursors();
	}

	void SeekToLast() override {
		for (Cursor &c : cursors) c.at = c.end;
		Prev();
	}

private:
	struct Cursor {
		const Entry *begin, *at, *end;

		bool ended() const { return at == end; }
		bool operator<(const Cursor &other) const { return !ended() && (other.ended() || precedes(*at, *other.at)); }

		// skipWhile is a binary search. It loads both entries that it may compare next.
		template <typename Predicate> void skipWhile(Predicate skip) {
			at = begin;
			for (size_t count = end - begin; count > 0;) {
				const size_t half = count / 2;
				__builtin_prefetch(at[half / 2]);
				__builtin_prefetch(at[half + (count - half) / 2]);
				if (skip(at[half])) {
					at += half + 1;
					count -= half + 1;
				} else {
					count = half;
				}
			}
		}
	};

	// RocksDB passes the target of a seek in either form.
	static Key targetOf(const rocksdb::Slice &internal, Entry entry) {
		return entry ? Key::of(entry) : Key::ofInternal(internal.data(), internal.size());
	}

	void orderCursors() {
		std::sort(cursors.begin(), cursors.end());
		valid = !cursors.empty() && !cursors.front().ended();
	}

	const RunList runs;
	std::vector<Cursor> cursors;
	bool valid = false;
};

} // namespace miruvor
