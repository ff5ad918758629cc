package kvpb

// WatchWindowBytes is how much of one watch KV.Watches sends before it waits for
// WatchControl.read_bytes. The message that reaches the limit is sent whole.
const WatchWindowBytes = 256 << 10
