package segment

// Format is the newest format of log files that this build reads and writes. The published
// length and its checksum have 32 bits each, which limits a file to 4 GiB. One kind of damage
// is undetectable: the newest file overwritten with an earlier copy that is still newer than
// the manifest's Span.Reached.
const Format = format
