package kvpb

// WatchWindowBytes is the flow control window of one watch in a KV.Watches stream. After sending this many bytes, the
// router waits until the client acknowledges some with WatchControl.read_bytes. The message that reaches the limit is
// sent whole.
const WatchWindowBytes = 256 << 10
