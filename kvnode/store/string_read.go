package store

import (
	"bytes"
	"cmp"
	"errors"

	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/shard/engine"
	"github.com/miruvor/miruvor/shard/keys"
)

// Gets, fetches and scans first read only the records under their keys. If they then need the value of a chunked string
// (C32), they read again in a way that sees the head and its chunks at one moment. Other reads pay nothing for that.

var (
	errNeedsChunks = errors.New("the read needs the chunks of a string")
	// chunksPending stands for the response to a get that has ended with errNeedsChunks.
	chunksPending = &kvpb.Response{}
)

// getChunked repeats a get whose result was chunksPending. The key may hold anything by now.
func (r *Request) getChunked() {
	ask, got := r.Call.GetGet(), &kvpb.GetResponse{}
	err := r.readWhole(ask.Key, func(k *keyReader) error {
		got.Reset()
		if !k.exists {
			return nil
		}
		return r.answerGet(&k.record, k, got)
	})
	if err != nil {
		r.found = r.failedRead(err)
		return
	}
	if ask.WithHead {
		r.addShardState(got)
	}
	r.found = &kvpb.Response{Answer: &kvpb.Response_Get{Get: got}}
}

// addChunked reads a key of a Fetch again, with its chunks.
func (f *fetcher) addChunked(i int, key []byte) error {
	return f.request.readWhole(key, func(k *keyReader) error {
		f.records[i].Reset()
		f.stamps[i] = k.record.Version
		if !k.exists {
			return nil
		}
		return f.add(i, key, &k.record, k)
	})
}

// readWhole is readKey for a whole value. Like a get of one large record, it does not yield to the rest of its batch.
func (r *Request) readWhole(key []byte, read func(*keyReader) error) error {
	used := r.reservation.used
	return r.readKey(key, func(k *keyReader) error {
		r.reservation.used, k.long = used, true
		return read(k)
	})
}

// rowsWithChunks iterates over the rows in [lower, upper). Its iterator has no bounds, and so also reaches chunks.
type rowsWithChunks struct {
	engine.Iterator
	lower, upper []byte
	// report is the iterator's function for progress between rows.
	report func(at []byte) error
}

var errOutOfBounds = errors.New("the iterator has left its range")

// First, Last, Next and Prev stay within the bounds.
func (r *rowsWithChunks) First() bool { return r.SeekGE(r.lower) && r.holds(r.Key()) }
func (r *rowsWithChunks) Last() bool  { return r.SeekLT(r.upper) && r.holds(r.Key()) }
func (r *rowsWithChunks) Next() bool  { return r.Iterator.Next() && r.holds(r.Key()) }
func (r *rowsWithChunks) Prev() bool  { return r.Iterator.Prev() && r.holds(r.Key()) }

// OnProgress also ends a move among the deleted keys beyond the bounds.
func (r *rowsWithChunks) OnProgress(report func(at []byte) error) {
	r.report = func(at []byte) error {
		if bytes.Equal(at, r.upper) { // a backward move begins here
			return nil
		}
		if !r.holds(at) {
			return errOutOfBounds
		}
		return report(at)
	}
	r.Iterator.OnProgress(r.report)
}

func (r *rowsWithChunks) Err() error {
	if err := r.Iterator.Err(); !errors.Is(err, errOutOfBounds) {
		return err
	}
	return nil
}

func (r *rowsWithChunks) holds(key []byte) bool {
	return bytes.Compare(r.lower, key) <= 0 && bytes.Compare(key, r.upper) < 0
}

// value reads the chunked string of the current row, and returns to that row.
func (r *rowsWithChunks) value(head keys.Record) ([]byte, error) {
	row := bytes.Clone(r.Key())
	whole, err := head.Assemble(keys.StoredNodes{Get: lookupInIterator(r.Iterator), Key: keys.UserKey(row), ID: head.Collection})
	r.Iterator.OnProgress(nil)
	r.SeekGE(row)
	r.Iterator.OnProgress(r.report)
	return whole.Value, cmp.Or(err, r.Err())
}
