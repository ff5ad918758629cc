package localspace

import (
	"fmt"

	"github.com/miruvor/miruvor/internal/ident"
	"github.com/miruvor/miruvor/proto/localpb"
	"github.com/miruvor/miruvor/proto/metapb"
	"github.com/miruvor/miruvor/shard/engine"
	"github.com/miruvor/miruvor/shard/fsm"
)

// PutSplit records the progress of a split, under the ID of the shard that splits.
func PutSplit(b engine.Batch, record *localpb.Split) {
	record.Format = Format
	put(b, numberedKey(splitPrefix, record.Parent.Id), record)
}

// DropSplit deletes the record of a shard's split.
func DropSplit(b engine.Batch, parent ident.ShardID) {
	b.Delete(engine.Local, numberedKey(splitPrefix, uint64(parent)))
}

// Splits reads the progress records of the splits, sorted by the ID of the shard that splits.
func (l *Records) Splits() ([]*localpb.Split, error) {
	var all []*localpb.Split
	err := l.each(splitPrefix, func(_ uint64, value []byte) error {
		record := &localpb.Split{}
		all = append(all, record)
		if err := parse(value, record); err != nil {
			return err
		}
		if n := len(record.Copies); n != 0 && n != fsm.Children {
			return fmt.Errorf("it has %d copies", n)
		}
		return CheckSplit(record.Parent)
	})
	return all, err
}

// CheckSplit returns an error if a shard's split has the wrong number of child shards. If such a split were saved,
// Records.Splits would fail to load it.
func CheckSplit(parent *metapb.Shard) error {
	if n := len(parent.GetSplit().GetChildren()); n != fsm.Children {
		return fmt.Errorf("a split of shard %d has %d children", parent.GetId(), n)
	}
	return nil
}
