package client

import (
	"bytes"
	"cmp"
	"errors"
	"iter"
	"slices"
)

// Scan yields the records of a range in key order, merged with the writes that the transaction made before the loop
// began. The commit fails if another writer has changed, removed or added a key in the range. That applies only as far
// as the caller has read, so a scan with Limit 1 does not conflict with the tail of a queue.
//
// The commit is cheapest if the range lies within one {tag}, or in a namespace of one shard.
// A transaction may scan 4,096 separate ranges, or fewer if they span all shards of a large cluster. r cannot have
// StaleBy or Cut.
func (tx *Tx) Scan(r Range) iter.Seq2[Record, error] {
	return func(yield func(Record, error) bool) {
		s := &txScan{tx: tx, request: r, bounds: r.bounds(), rest: r.bounds(), yield: yield}
		tx.pendingReads.Add(1)
		defer tx.pendingReads.Add(-1)
		if err := s.run(); err != nil && !errors.Is(err, errScanStopped) {
			s.suspend(Record{}, err)
		}
	}
}

// DeleteRange buffers a removal of each key that [Tx.Scan] finds in the range, and returns their number. Unlike
// [Client.DeletePrefix], it is atomic and needs no admin permission, but the keys count towards the limit of a [Tx].
//
// It refuses a range without bounds, so that an unset variable cannot delete everything. The Start []byte{0} selects
// all keys.
func (tx *Tx) DeleteRange(r Range) (deleted uint64, err error) {
	tx.pendingReads.Add(1) // also while the scan yields, so that no commit has only some of the deletions
	defer tx.pendingReads.Add(-1)
	tx.checkWritable()
	if r.bounds() == (keyRange{}) {
		return 0, tx.fail(invalid("the range to delete has no prefix and no bound: to delete all keys, give the start []byte{0}"))
	}
	r.KeysOnly = true
	for record, err := range tx.Scan(r) {
		if err != nil {
			return 0, err
		}
		tx.Delete(record.Key)
		deleted++
	}
	return deleted, nil
}

// errScanStopped means that the caller has left its loop, or that the limit is reached.
var errScanStopped = errors.New("the scan has stopped")

// txScan is one call of [Tx.Scan]. It adds each key to the transaction's view just before the caller gets it, so the
// view never covers more of the range than the caller has read.
type txScan struct {
	tx      *Tx
	request Range
	yield   func(Record, error) bool
	bounds  keyRange
	rest    keyRange // the part of bounds that the scan has not reached
	own     []txKey  // the transaction's writes in rest, in the order of the scan
	yielded uint64
}

func (s *txScan) run() error {
	if err := s.tx.checkReadable(); err != nil {
		return err
	}
	if s.request.StaleBy != 0 || s.request.Cut != nil {
		return s.tx.fail(invalid("a transaction reads the current records: leave out StaleBy and Cut"))
	}
	for record, err := range s.tx.client.Scan(s.tx.ctx, s.prepare()) {
		if err != nil {
			return s.tx.fail(s.tx.earlier.explain(s.tx.ctx, err))
		}
		if err := s.merge(record); err != nil {
			return err
		}
	}
	for len(s.own) > 0 {
		if err := s.visitOwn(Answer{}); err != nil {
			return err
		}
	}
	if err := s.checkGap(s.rest, nil); err != nil {
		return err
	}
	s.tx.view.addRange(s.bounds)
	return nil
}

// prepare collects the own writes, and returns what to read from the cluster. Each own deletion may hide one record,
// so it raises the limit. If the cluster's records end before the caller's limit, the range has therefore ended.
func (s *txScan) prepare() Range {
	stored := s.request
	stored.Loose = true     // the commit compares the range
	stored.WithTypes = true // an own write may replace a collection
	for _, k := range s.tx.view.within(s.bounds) {
		if !k.written {
			continue
		}
		s.own = append(s.own, *k)
		if stored.Limit > 0 && stored.Limit <= maxTxKeys && k.isRemoved() {
			stored.Limit++
		}
	}
	if s.request.Reverse {
		slices.Reverse(s.own)
	}
	return stored
}

// merge visits the own writes that precede a stored record, and then the record's key.
func (s *txScan) merge(stored Record) error {
	key := string(stored.Key)
	for len(s.own) > 0 && s.own[0].key != key && (s.own[0].key < key) != s.request.Reverse {
		if err := s.visitOwn(Answer{}); err != nil {
			return err
		}
	}
	if len(s.own) > 0 && s.own[0].key == key {
		return s.visitOwn(Answer{Record: stored, Found: true})
	}
	if err := s.advance(key, stored.Version); err != nil {
		return err
	}
	if stored.Type != TypeString && !s.request.WithTypes && !s.request.WithPieces && !s.request.KeysOnly {
		return s.tx.fail(noValue(stored))
	}
	return s.emit(stored)
}

// visitOwn handles the next key with own writes, given what the cluster has there.
func (s *txScan) visitOwn(stored Answer) error {
	k := s.own[0]
	s.own = s.own[1:]
	if err := s.advance(k.key, stored.Record.Version); err != nil || k.isRemoved() {
		return err
	}
	record := Record{Key: []byte(k.key)}
	if !s.request.KeysOnly {
		own, err := addDeltas(k.key, *cmp.Or(k.answer, &stored), k.deltas)
		if err != nil {
			return s.tx.fail(err)
		}
		record.Value = bytes.Clone(own.Record.Value)
	}
	return s.emit(record)
}

// advance adds to the view that the cluster has this version of the key, and no record between the last key and it.
func (s *txScan) advance(key string, version uint64) error {
	k, err := s.tx.observe(key, version)
	if err != nil {
		return err
	}
	if err := s.checkGap(s.rest.through(key, s.request.Reverse), k); err != nil {
		return err
	}
	s.tx.view.addRange(s.bounds.through(key, s.request.Reverse))
	switch {
	case !s.request.Reverse:
		s.rest.start = successor(key)
	case key == "":
		s.rest = keyRange{"\x00", "\x00"} // no key precedes the empty one, but an empty end would mean no bound
	default:
		s.rest.end = key
	}
	return nil
}

// checkGap reports a conflict if another read has found a record in a range where this scan has found at most one.
func (s *txScan) checkGap(gap keyRange, found *txKey) error {
	for _, k := range s.tx.view.within(gap) {
		if k.version != 0 && k != found {
			return s.tx.conflict(k.key)
		}
	}
	return nil
}

func (s *txScan) emit(record Record) error {
	s.yielded++
	if !s.suspend(record, nil) || s.yielded == s.request.Limit {
		return errScanStopped
	}
	return s.tx.checkReadable()
}

// suspend yields to the caller, who may end the transaction meanwhile.
func (s *txScan) suspend(record Record, err error) bool {
	s.tx.pendingReads.Add(-1)
	defer s.tx.pendingReads.Add(1)
	return s.yield(record, err)
}
