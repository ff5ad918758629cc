package playground

import "github.com/miruvor/miruvor/internal/process/memory"

// minMemory is the sum of the least memory of all processes.
func (c Config) minMemory() memory.Size {
	return memory.Size(c.Stores)*memory.MinStore + memory.Size(c.routers())*memory.MinRouter + memory.MinDriver
}

// minStoreMemory is the least memory of a store's process.
func (c Config) minStoreMemory() memory.Size {
	if c.Combined {
		return memory.MinStore + memory.MinRouter
	}
	return memory.MinStore
}

// defaultMemory returns the default for the total memory of all processes. The result leaves most of a large machine
// to other programs. On a small machine the result may exceed the available memory, which is acceptable because a
// playground without heavy load uses far less.
func (c Config) defaultMemory(available memory.Size) memory.Size {
	const extra = 512 * memory.MiB // what each process gets above its minimum
	return max(c.minMemory(), min(available, c.minMemory()+memory.Size(c.processes())*extra))
}

// memoryOf returns the memory of a process: its minimum, plus an equal share of what is left after the minimums of
// all processes.
func (c Config) memoryOf(least memory.Size) memory.Size {
	return least + (c.Memory-c.minMemory())/memory.Size(c.processes())/memory.MiB*memory.MiB
}

func (c Config) memoryFlag(least memory.Size) string { return "--memory=" + c.memoryOf(least).String() }

// logStartBytes is the room that the Raft logs of all stores need during a start.
func (c Config) logStartBytes() uint64 {
	var s memory.Store
	s.Divide(c.memoryOf(memory.MinStore))
	return uint64(c.Stores) * 2 * uint64(memory.LogFiles(s.Log))
}
