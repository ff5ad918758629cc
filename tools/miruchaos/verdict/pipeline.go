package verdict

import (
	"fmt"
	"sync"
)

// Pipeline checks that the commands of one pipeline took effect in their order. Each command creates a key that
// nothing deletes.
//
// A command may fail, and its reply may be lost, so an absent key alone proves nothing. But a key that was absent
// after the key of a later command was seen must stay absent for ever.
type Pipeline struct {
	Keys []string
	// Acknowledged says for each command whether it has succeeded.
	Acknowledged []bool

	mu sync.Mutex
	// passedBy maps a command whose key was found absent to a later command whose key had been seen before that.
	passedBy map[int]int
}

// Absent records that the nth key was absent in a read that began after a later key was seen. It is safe
// for concurrent use.
func (p *Pipeline) Absent(nth, later int) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.passedBy == nil {
		p.passedBy = map[int]int{}
	}
	p.passedBy[nth] = later
}

// Check is told whether the nth key exists at the end. It returns an error if that shows a violation.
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
