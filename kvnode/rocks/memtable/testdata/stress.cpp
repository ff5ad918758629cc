// Uses the index, the runs and the iterator from several threads, for `make sanitize`.
// Each thread must find what it has written, and every scan must be in order.

#include <cstdio>
#include <cstdlib>
#include <string>
#include <thread>

#include "../iterator.h"

// Ten bits, so that keys collide.
uint64_t rocksdb::Hash64(const char *data, size_t length, uint64_t) {
	return std::hash<std::string_view>{}({data, length}) % 1024;
}

namespace {

using namespace miruvor;

constexpr size_t threadCount = 4, writesPerThread = 4000, keyCount = 3000, writesPerScan = 200;

struct Table {
	HashIndex index;
	Runs runs{index, {.sorted = 16, .merged = 1024}};
	std::atomic<uint64_t> sequence{0};
	// One allocation for each entry, so that AddressSanitizer knows where it ends.
	std::vector<std::vector<char>> entries{threadCount * writesPerThread};
};

void expect(bool holds, const char *what) {
	if (holds) return;
	std::fprintf(stderr, "stress: expected %s\n", what);
	std::abort();
}

Entry put(Table &table, const std::string &key) {
	// A stricter order would synchronize the threads, and hide races.
	const uint64_t sequence = table.sequence.fetch_add(1, std::memory_order_relaxed);
	const uint64_t trailer = htole64(sequence << 8);
	std::vector<char> &entry = table.entries[sequence];
	entry.resize(1 + key.size() + sizeof trailer);
	entry[0] = static_cast<char>(entry.size() - 1);
	key.copy(&entry[1], key.size());
	std::memcpy(&entry[1 + key.size()], &trailer, sizeof trailer);
	table.index.insert(entry.data());
	table.runs.inserted();
	return entry.data();
}

size_t scan(Table &table) {
	MergingIterator it(table.runs.all());
	size_t count = 0;
	Entry previous = nullptr;
	for (it.SeekToFirst(); it.Valid(); it.Next()) {
		expect(!previous || precedes(previous, it.key()), "a scan in order");
		previous = it.key();
		count++;
	}
	return count;
}

void writeAndRead(Table &table, size_t seed) {
	std::mt19937 random(seed);
	for (size_t written = 1; written <= writesPerThread; written++) {
		const Entry entry = put(table, "a shared prefix " + std::to_string(random() % keyCount));
		expect(table.index.find(Key::of(entry)) == entry, "a get to find the write");
		expect(table.index.bytes() > 0, "a size");
		if (written % (2 * writesPerScan) > writesPerScan) continue; // the writers have to sort

		MergingIterator it(table.runs.all());
		it.SeekForPrev({}, entry);
		expect(it.Valid() && it.key() == entry, "a seek to find the write");
		if (written % writesPerScan == 0) expect(scan(table) >= written, "a scan of all writes");
	}
}

} // namespace

int main() {
	Table table;
	std::vector<std::thread> threads;
	for (size_t seed = 0; seed < threadCount; seed++) threads.emplace_back(writeAndRead, std::ref(table), seed);
	for (std::thread &thread : threads) thread.join();
	expect(scan(table) == table.entries.size(), "each write once");
}
