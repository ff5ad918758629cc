package playground

import "github.com/miruvor/miruvor/internal/process/memory"

// minMemory returns the minimum amount of memory that the playground's processes need in total.
func (c Config) minMemory() memory.Size {
	return memory.Size(c.Stores)*memory.MinStore + memory.Size(c.routers())*memory.MinRouter + memory.MinDriver
}

// minStoreMemory returns the minimum amount of memory that a store's process needs, including any router in that
// process.
func (c Config) minStoreMemory() memory.Size {
	if c.Combined {
		return memory.MinStore + memory.MinRouter
	}
	return memory.MinStore
}

// defaultMemory returns the default for the playground's total memory. Each process gets the minimum that it
// requires, plus up to 512 MiB if that much is available. On a small machine, the result may exceed the available
// memory. That is acceptable, because a lightly loaded playground uses far less than its limit.
func (c Config) defaultMemory(available memory.Size) memory.Size {
	const extra = 512 * memory.MiB // what each process gets above its minimum
	return max(c.minMemory(), min(available, c.minMemory()+memory.Size(c.processes())*extra))
}

// memoryOf returns one process's share of the playground's total memory. The argument is the minimum that this
// process requires. After all processes have got their minimums, the remaining memory is split equally.
func (c Config) memoryOf(least memory.Size) memory.Size {
	return least + (c.Memory-c.minMemory())/memory.Size(c.processes())/memory.MiB*memory.MiB
}

func (c Config) memoryFlag(least memory.Size) string { return "--memory=" + c.memoryOf(least).String() }

// logStartBytes returns the free space that is needed at startup for the Raft log files of all stores together.
func (c Config) logStartBytes() uint64 {
	var s memory.Store
	s.Divide(c.memoryOf(memory.MinStore))
	return uint64(c.Stores) * 2 * uint64(memory.LogFiles(s.Log))
}
