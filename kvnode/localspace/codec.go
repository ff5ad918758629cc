package localspace

import (
	"encoding/binary"
	"errors"
	"fmt"

	"google.golang.org/protobuf/proto"

	"github.com/miruvor/miruvor/internal/ident"
	"github.com/miruvor/miruvor/shard/engine"
)

// Format is the format version of the records that a store keeps about itself. Records with a higher version are
// refused.
const Format = 1

// The keys of the records that exist once per store.
var (
	identityKey   = []byte("identity")
	bootKey       = []byte("boot")
	formerKey     = []byte("former")
	addressesKey  = []byte("addresses")
	segmentsKey   = []byte("segments")
	durabilityKey = []byte("durability")
)

// These prefixes begin the keys of a store's numbered records. Most prefixes are followed by a shard ID. lifePrefix
// is followed by a store ID, and keptPrefix by the number of an engine space.
const (
	replicaPrefix      = "replica/"
	votePrefix         = "vote/"
	lifePrefix         = "life/"
	tailPrefix         = "tail/"
	sealedTailPrefix   = "sealed-tail/"
	damagePrefix       = "damage/"
	splitPrefix        = "split/"
	suspensionPrefix   = "suspension/"
	acknowledgedPrefix = "acknowledged/"
	keptPrefix         = "kept/"
)

func numberedKey(prefix string, number uint64) []byte {
	return binary.BigEndian.AppendUint64([]byte(prefix), number)
}

// formatted is a stored protobuf message that carries its format version.
type formatted interface {
	proto.Message
	GetFormat() uint32
}

// ErrNewerFormat says that a later version of Miruvor wrote a record.
var ErrNewerFormat = errors.New("written by a later version; keep this directory, and start that version on it")

func (l *Records) save(key []byte, m proto.Message, sync bool) error {
	b := l.engine.NewBatch()
	defer b.Release()
	put(b, key, m)
	if err := l.engine.Commit(b, sync); err != nil {
		return fmt.Errorf("write record %q: %w", key, err)
	}
	return nil
}

func (l *Records) read(key []byte, m formatted) (bool, error) {
	value, ok, err := l.view.Get(key)
	if err != nil || !ok {
		return false, err
	}
	if err := parse(value, m); err != nil {
		return false, fmt.Errorf("record %q: %w", key, err)
	}
	return true, nil
}

func (l *Records) each(prefix string, row func(number uint64, value []byte) error) error {
	end := []byte(prefix)
	end[len(end)-1]++
	it, err := l.view.Iterate([]byte(prefix), end)
	if err != nil {
		return err
	}
	defer it.Close()
	for ok := it.First(); ok; ok = it.Next() {
		number := it.Key()[len(prefix):]
		if len(number) != 8 {
			return fmt.Errorf("record %q: the key is malformed", it.Key())
		}
		if err := row(binary.BigEndian.Uint64(number), it.Value()); err != nil {
			return fmt.Errorf("record %q: %w", it.Key(), err)
		}
	}
	return it.Err()
}

func put(b engine.Batch, key []byte, m proto.Message) {
	value, err := proto.MarshalOptions{Deterministic: true}.Marshal(m)
	if err != nil {
		panic("a local record that cannot be marshalled: " + err.Error())
	}
	b.Put(engine.Local, key, value)
}

func parse(value []byte, m formatted) error {
	if err := proto.Unmarshal(value, m); err != nil {
		return err
	}
	switch f := m.GetFormat(); {
	case f > Format:
		return fmt.Errorf("format %d: %w", f, ErrNewerFormat)
	case f == 0:
		return errors.New("it has no format")
	}
	return nil
}

// byShard reads all records whose keys consist of the prefix and a shard ID, and returns them by shard.
func byShard[T any, P interface {
	*T
	formatted
}](l *Records, prefix string) (map[ident.ShardID]P, error) {
	all := map[ident.ShardID]P{}
	err := l.each(prefix, func(number uint64, value []byte) error {
		record := P(new(T))
		all[ident.ShardID(number)] = record
		return parse(value, record)
	})
	return all, err
}
