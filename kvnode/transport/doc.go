// Package transport carries Raft messages between stores. The store that uses a Transport is called its host.
//
// Each peer has one sender: a goroutine, a bounded queue and a stream of internal/net/hop. Messages queued while a
// frame is being written are batched into the next frame. Send never waits for a peer: a full queue drops messages,
// and Raft retransmits.
//
// A stream begins with a handshake (R1, handshake.go): the sender's hello and the receiver's welcome each carry store
// ID, boot, nonce and earlier boots. Each side refuses a peer that runs on an old copy of its data directory
// (lives.go).
//
//	goroutine              owns                       reached by
//	sender (per peer)      its stream and backoff     queue
//	watcher (per session)  the stream's receive side  ends with the session
//	reader (per stream in) the frame it decodes       ends with the stream
//	reader (per snapshot)  what the host gathers      ends with the stream
//	listener (snapshot out) the response                ends with the stream
//
// The transport checks each message's sender and recipient. The host must drop messages for replicas that are not
// running (R5). This package may import only proto and internal from the rest of the project.
//
//	to change                                    edit
//	queue and frame sizes, timeouts, backoff     config.go
//	the largest frame; Raft's message size       internal/net/callstream/config.go; shard/limits.go
//	which messages a full queue drops            queue.go
//	keepalive; the timeout of a dial             internal/net/hop; internal/net/dial
//	a field of Envelope                          transport.go, frame.go, decode.go, proto/peerpb/peer.proto
//	a snapshot's stream, the receiver's timeout  snapshot.go, config.go
//	its rate, chunks and the sender's timeout    see package kvnode/snapshot
//	a metric                                     metrics.go
package transport
