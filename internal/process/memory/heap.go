package memory

import (
	"runtime"
	"runtime/metrics"
)

// Live returns the size of the objects that the last garbage collection has found in use, and of all stacks.
func Live() Size {
	samples := []metrics.Sample{{Name: "/gc/heap/live:bytes"}, {Name: "/memory/classes/heap/stacks:bytes"}}
	metrics.Read(samples)
	return Size(samples[0].Value.Uint64() + samples[1].Value.Uint64())
}

// NextCollection returns a channel that is closed after the next garbage collection.
func NextCollection() <-chan struct{} {
	collected := make(chan struct{})
	// The object holds a pointer so that it gets an allocation of its own. The runtime packs tiny objects without
	// pointers together, which could delay the cleanup.
	runtime.AddCleanup(new(*byte), func(c chan struct{}) { close(c) }, collected)
	return collected
}
