package segment

// Format is the newest format of log files that this build reads and writes. The format has two limitations:
//   - A file holds at most 4 GiB, because its header has 32 bits for the length of the valid records.
//   - The store does not always notice if the newest file is overwritten with an earlier copy of itself. It notices
//     only if the copy ends before the write position that was last saved in RocksDB (Span.Reached).
const Format = format
