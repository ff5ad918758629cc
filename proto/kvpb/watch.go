package kvpb

// WatchWindowBytes is the flow control window of one watch in a KV.Watches stream. The router pauses the watch once
// this many bytes are unacknowledged. Messages are not split, so the last one may overshoot the window. The client
// acknowledges bytes with WatchControl.read_bytes.
const WatchWindowBytes = 256 << 10
