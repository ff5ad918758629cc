// The memtable as a plugin of RocksDB.

#include <rocksdb/memtablerep.h>
#include <rocksdb/utilities/object_registry.h>

#include "hashindex.h"
#include "internals.h"
#include "iterator.h"
#include "runs.h"

namespace miruvor {
namespace {

class Memtable final : public rocksdb::MemTableRep {
public:
	using MemTableRep::MemTableRep;

	void Insert(rocksdb::KeyHandle entry) override {
		index.insert(static_cast<Entry>(entry));
		runs.inserted();
	}

	void InsertConcurrently(rocksdb::KeyHandle entry) override { Insert(entry); }
	void MarkReadOnly() override { runs.stopMerging(); }

	bool Contains(Entry entry) const override {
		const Key key = Key::of(entry);
		const Entry found = index.find(key);
		return found && Key::of(found).sequence == key.sequence;
	}

	// Get passes the versions of a key to wantsMore, newest first.
	void Get(const rocksdb::LookupKey &lookup, void *state, bool (*wantsMore)(void *, Entry)) override {
		Key key = Key::of(entryOf(lookup));
		while (const Entry found = index.find(key)) {
			const uint64_t sequence = Key::of(found).sequence;
			if (!wantsMore(state, found) || sequence == 0) return;
			key.sequence = sequence - 1;
		}
	}

	// RocksDB chooses the sequence number of an iterator before it calls this, and publishes a
	// number only after all inserts up to it. So the runs hold all that the iterator may show.
	Iterator *GetIterator(rocksdb::Arena *arena) override {
		if (!arena) return new MergingIterator(runs.all());
		return new (arena->AllocateAligned(sizeof(MergingIterator), 0, nullptr)) MergingIterator(runs.all());
	}

	// RocksDB adds the entries themselves.
	size_t ApproximateMemoryUsage() override { return index.bytes(); }

private:
	mutable HashIndex index;
	Runs runs{index};
};

class Factory final : public rocksdb::MemTableRepFactory {
public:
	static constexpr const char *name = "MiruvorMemtable";

	const char *Name() const override { return name; }
	bool IsInsertConcurrentlySupported() const override { return true; }

	using MemTableRepFactory::CreateMemTableRep;
	rocksdb::MemTableRep *CreateMemTableRep(const rocksdb::MemTableRep::KeyComparator &, rocksdb::Allocator *allocator,
			const rocksdb::SliceTransform *, rocksdb::Logger *) override {
		return new Memtable(allocator);
	}
};

} // namespace
} // namespace miruvor

// Returns the name by which options select the memtable.
extern "C" const char *miruvor_register_memtable(void) {
	rocksdb::ObjectLibrary::Default()->AddFactory<rocksdb::MemTableRepFactory>(miruvor::Factory::name,
		[](const std::string &, std::unique_ptr<rocksdb::MemTableRepFactory> *owner, std::string *) {
			*owner = std::make_unique<miruvor::Factory>();
			return owner->get();
		});
	return miruvor::Factory::name;
}

extern "C" uint64_t miruvor_memtable_entries_ordered(void) { return miruvor::entriesOrdered.load(); }
