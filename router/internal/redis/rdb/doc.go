// Package rdb converts between the payloads of Redis's DUMP and RESTORE, and strings or the pieces of
// package collection. A payload is one value in the format of an RDB file, a version and a checksum.
//
// Decode reads what Redis 6 to 8 and Valkey write for the six types. Encode writes the oldest format that
// holds the value, because a server refuses any version above its own.
//
// A payload is untrusted, since anyone can compute its checksum. Decode therefore bounds and charges
// what it expands before it allocates it. That rules out parsers of RDB files such as hdt3213/rdb,
// which allocate whatever length the input announces. Decode checks the structure. The rules of a
// type, such as that members are unique, are left to collection.Load.
//
// The package has no state, and imports nothing else of the router.
//
//	to change                                edit
//	the list of formats; the footer; errors  format.go
//	a limit; what memory is charged          limits.go
//	how a format is read                     decode.go, decode_stream.go
//	which format is written, and how         encode.go, encode_stream.go
//	lengths and strings; their compression   reader.go; lzf.go
//	listpacks; ziplists and intsets          packed_listpack.go; packed.go
//	how elements become pieces; their order  value.go; order.go
package rdb
