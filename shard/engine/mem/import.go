package mem

import (
	"fmt"

	"github.com/miruvor/miruvor/internal/process/invariant"
	"github.com/miruvor/miruvor/shard/engine"
)

// importer collects the keys of a space that does not exist until Finish.
type importer struct {
	engine *Engine
	space  *space
	last   string
	done   bool
}

// Import starts building a new space, which stays invisible until Importer.Finish.
func (e *Engine) Import() (engine.Importer, error) {
	e.mu.RLock()
	defer e.mu.RUnlock()
	if err := e.writable(); err != nil {
		return nil, err
	}
	return &importer{engine: e, space: &space{}}, nil
}

func (i *importer) Add(key, value []byte) error {
	invariant.True(!i.done, "mem: an importer used after its end")
	k := string(key)
	if i.space.keys.Len() > 0 && k <= i.last {
		return fmt.Errorf("%w: %q after %q", engine.ErrNotSorted, k, i.last)
	}
	i.last = k
	i.space.keys.Set(k, string(value))
	return nil
}

func (i *importer) Finish() (engine.Space, error) {
	invariant.True(!i.done, "mem: an importer finished after its end")
	i.done = true
	e := i.engine
	e.mu.Lock()
	defer e.mu.Unlock()
	if err := e.writable(); err != nil {
		return 0, err
	}
	fault := e.ask(Import)
	if !fault.strikes() {
		return 0, fault.Err
	}
	return e.disk.register(i.space), fault.Err
}

func (i *importer) Abort() { i.done = true }
