package memtable

// EntriesOrdered counts the entries that all memtables have sorted or merged.
var EntriesOrdered = entriesOrdered
