// Package rdb encodes and decodes the payloads of Redis's DUMP and RESTORE. A payload consists of one value in RDB
// format, a version and a checksum. A decoded value is a string, or a collection in chunks called pieces. [File]
// streams the values of an RDB file through the same decoder.
//
// Decode reads what Redis 6 to 8.10 and Valkey write for strings, lists, sets, sorted sets, hashes and streams. Encode
// writes the oldest format that holds the value, because a server refuses any version above its own.
//
// A payload is untrusted, since anyone can compute its checksum. So Decode checks each size against its limits, and
// reserves the memory before allocating it. RDB parsers such as hdt3213/rdb are unsuitable, because they allocate
// whatever length the input announces. Decode checks only the structure. collection.Load checks the contents, for
// example that members are unique.
//
// The package has no state, and opens no files.
//
//	to change                                edit
//	the list of formats; the footer; errors  format.go
//	a limit; what memory is charged          limits.go
//	how a format is read                     decode.go, decode_stream.go
//	which format is written, and how         encode.go, encode_stream.go
//	lengths and strings; their compression   reader.go; lzf.go
//	the records of a file; its start and end file.go; file_frame.go
//	hashes with templates                    templates.go
//	how a file is buffered and skipped       reader_file.go
//	listpacks; ziplists and intsets          packed_listpack.go; packed.go
//	how elements become pieces; their order  value.go; order.go
//	the payload of FUNCTION DUMP             libraries.go
package rdb
