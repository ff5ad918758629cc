package verdict

import (
	"fmt"
	"sync"
)

// Pipeline checks that the commands of one Redis pipeline took effect in order. Each command creates a key that is
// never deleted.
//
// Suppose that a reader sees the key of a later command, and then misses the key of an earlier one. That alone is no
// error, because the earlier command may have failed. It is an error if the missing key appears afterwards.
type Pipeline struct {
	Keys []string
	// Acknowledged says for each command whether it has succeeded.
	Acknowledged []bool

	mu sync.Mutex
	// passedBy records which commands were overtaken. passedBy[i] == j means that the key of the later command j was
	// seen, and a read after that still did not find the key of command i.
	passedBy map[int]int
}

// Absent records that a reader has seen Keys[later], and afterwards has not found the earlier Keys[nth]. If Keys[nth]
// exists in the end, Check reports that the commands ran out of order. Absent is safe for concurrent use.
func (p *Pipeline) Absent(nth, later int) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.passedBy == nil {
		p.passedBy = map[int]int{}
	}
	p.passedBy[nth] = later
}

// Check verifies the final state of Keys[nth]. It fails if the key was created after the key of a later command, or
// if the key is missing although its command was acknowledged.
func (p *Pipeline) Check(nth int, exists bool) error {
	later, passed := p.passedBy[nth]
	switch {
	case exists && passed:
		return fmt.Errorf("a pipeline is out of order: %s was created before %s", p.Keys[later], p.Keys[nth])
	case !exists && p.Acknowledged[nth]:
		return fmt.Errorf("a pipeline has lost %s, which was acknowledged", p.Keys[nth])
	}
	return nil
}
