package effect

import (
	"github.com/miruvor/miruvor/shard/collection"
	"github.com/miruvor/miruvor/shard/command"
	"github.com/miruvor/miruvor/shard/internal/past"
	"github.com/miruvor/miruvor/shard/keys"
)

// Searcher lets a job search a long list without fetching it (C35).
type Searcher interface {
	// Search runs a reading op on the job's state of the key. It returns nil if no store can do that.
	Search(key []byte, op *collection.Op) (collection.Reply, error)
}

// runShort runs an op, but no long search. In a shard, the result may be [collection.Result.Long], and the whole
// command must then be refused as ResultNotKept. In a job it never is.
func (e *Evaluator) runShort(c *command.Command, op *collection.Op, head *keys.Record, s collection.Stored) (collection.Result, error) {
	short, inJob := s, e.Searcher != nil
	if inJob {
		short.Short = op.Code.Searches()
	} else {
		short.Short = s.Level >= past.Large && c.Number == 0 // an op with a checksum has had its fallback
	}
	result, err := collection.Run(op, short)
	if !result.Long || !inJob {
		return result, err
	}
	e.Work += result.Work
	return e.search(c, op, head, s)
}

// search runs a long search of a job. It replaces a writing op, also in c, with the one that the commit must send.
func (e *Evaluator) search(c *command.Command, op *collection.Op, head *keys.Record, s collection.Stored) (collection.Result, error) {
	locator := op.Locator()
	reply, err := e.Searcher.Search(c.Key, &locator)
	// The work of a search in the router counts as the op's.
	var local collection.Result
	if reply == nil && err == nil {
		local, err = collection.Run(&locator, s)
		reply = local.Reply
	}
	found, _ := reply.Next()
	switch {
	case err != nil:
		return collection.Result{}, err
	case found.Kind == collection.KindError: // the short search has ruled out all other errors
		return collection.Result{Reply: reply, Refused: collection.TooLarge, Work: local.Work}, nil
	case !op.Code.Writes():
		return collection.Result{Reply: reply, Work: local.Work}, nil
	}
	*op = op.Located(found.Bytes)
	c.Value = collection.AppendOp(nil, op)
	s.Nodes = e.Store.Nodes(c.Key, head, c.Value)
	result, err := collection.Run(op, s)
	result.Work += local.Work
	return result, err
}
