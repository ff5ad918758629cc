package segment

// Format is the newest format of log files that this build reads and writes.
//
// A file's header holds the length of the valid records and a checksum of that length, in 32 bits each. That limits a
// file to 4 GiB. One kind of damage is undetectable: the newest file is overwritten with an earlier copy of itself,
// and that copy still goes beyond the manifest's Span.Reached.
const Format = format
