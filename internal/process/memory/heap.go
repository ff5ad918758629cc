package memory

import (
	"runtime"
	"runtime/metrics"
)

// Live returns the memory in use: the live heap as of the last garbage collection, plus all goroutine stacks.
func Live() Size {
	samples := []metrics.Sample{{Name: "/gc/heap/live:bytes"}, {Name: "/memory/classes/heap/stacks:bytes"}}
	metrics.Read(samples)
	return Size(samples[0].Value.Uint64() + samples[1].Value.Uint64())
}

// NextCollection returns a channel that is closed after the next garbage collection.
func NextCollection() <-chan struct{} {
	collected := make(chan struct{})
	// Allocate an unreachable object whose cleanup closes the channel. The object must contain a pointer. Go packs
	// tiny objects without pointers into one block, and frees the block only when all of them are unreachable.
	runtime.AddCleanup(new(*byte), func(c chan struct{}) { close(c) }, collected)
	return collected
}
