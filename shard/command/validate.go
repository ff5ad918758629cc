package command

import (
	"fmt"

	"github.com/miruvor/miruvor/internal/redislimit"
)

func tooLarge(limit redislimit.Limit, what string, bytes, most int) error {
	return limit.Errorf("the %s has %d bytes, at most %d are allowed", what, bytes, most)
}

// Validate reports the first limit that the command breaks.
func (c *Command) Validate() error {
	if c.Kind.Level() == 0 {
		return fmt.Errorf("there is no command of kind %d", c.Kind)
	}
	if err := c.checkKey(); err != nil {
		return err
	}
	if err := c.checkSizes(); err != nil {
		return err
	}
	if err := c.checkCondition(); err != nil {
		return err
	}
	if err := c.checkExpiry(); err != nil {
		return err
	}
	if c.Session.Client != 0 && c.Session.Sequence == 0 {
		return fmt.Errorf("session sequence numbers start at 1")
	}
	if c.Kind == Batch {
		return c.checkWrites()
	}
	return nil
}

func (c *Command) checkKey() error {
	switch c.Kind {
	case Tick, Batch:
		return nil
	case Txn:
		return c.checkTxn()
	case LargeTxn, TxnPrepare, TxnDecide, TxnFinish, TxnAbort, TxnForget:
		return c.checkStep()
	case TxnPiece:
		return c.checkPiece()
	case Collection:
		return c.checkOp()
	case Reclaim:
		return c.checkReclaim()
	case Compare, CompareRange, CompareCount, Read, CollectionRead:
		return fmt.Errorf("a command of kind %d is valid only in a transaction", c.Kind)
	case RaiseLevel:
		return c.checkRaiseLevel()
	case SetMode:
		return c.checkSetMode()
	case SetGate:
		return c.checkSetGate()
	case SetMajoritySync:
		return c.checkSetMajoritySync()
	case SetFreeze:
		return c.checkSetFreeze()
	case Etcd:
		return c.checkEtcd()
	case Verify:
		return c.checkVerify()
	case Count:
		return c.checkCount()
	case ResetTime, EndRedating:
		return c.checkResetTime()
	case Mark, EndShard:
		return c.checkSplit()
	case RaiseFence:
		if len(c.Key) == 0 && !c.ReturnPrevious && c.Session == (Session{}) {
			return nil
		}
		return fmt.Errorf("a fence takes no key, no session, and returns nothing")
	case FeedSet, FeedTrim, FeedKeepValues, FeedTrimValues:
		return c.checkFeed()
	case DeleteRange:
		if len(c.Key) <= MaxKey && len(c.Value) <= MaxKey {
			return nil
		}
		return fmt.Errorf("the bounds of the range have %d and %d bytes; a key has at most %d", len(c.Key), len(c.Value), MaxKey)
	default:
		return CheckKey(c.Key)
	}
}

// CheckKey checks the key of a read or a write.
func CheckKey(key []byte) error {
	switch {
	case len(key) == 0:
		return fmt.Errorf("the key is empty: a key has 1 to %d bytes", MaxKey)
	case len(key) > MaxKey:
		return tooLarge(redislimit.Key, "key", len(key), MaxKey)
	}
	return nil
}

func (c *Command) checkSizes() error {
	switch offset := c.Kind.Offset(c.Number); {
	case c.Kind == Collection: // checkOp checks the size of an op
	case c.Kind == IncrementFloat && len(c.Value) > MaxNumber:
		return tooLarge(redislimit.Value, "number", len(c.Value), MaxNumber)
	case len(c.Value) > MaxValue:
		return tooLarge(redislimit.Value, "value", len(c.Value), MaxValue)
	case kinds[c.Kind].perByte > 0 && c.Number < 0, offset > int64(MaxValue-len(c.Value)):
		return redislimit.Value.Errorf("%d bytes at %d would make a value of more than %d bytes", len(c.Value), uint64(offset), MaxValue)
	case c.Kind == DeleteRange && (c.Number < 1 || c.Number > MaxDeletes):
		return fmt.Errorf("a step removes 1 to %d keys, not %d", MaxDeletes, c.Number)
	}
	return nil
}

func (c *Command) checkCondition() error {
	guard := c.Condition.Guard
	switch {
	case guard > IfValue:
		return fmt.Errorf("there is no condition of kind %d", guard)
	case len(c.Condition.Value) > MaxValue:
		return tooLarge(redislimit.Value, "value of the condition", len(c.Condition.Value), MaxValue)
	case c.Kind.IsRemoval() && guard != IfVersion:
		return fmt.Errorf("a Reap or an Evict needs a version condition")
	case guard != Unguarded && (c.Kind == Batch || c.Kind == Txn || c.Kind == DeleteRange || c.Kind == RaiseFence || c.Kind == Tick):
		return fmt.Errorf("only single-key writes can have a condition")
	}
	return nil
}

func (c *Command) checkExpiry() error {
	e := c.Expiry
	switch {
	case e.Lifetime > AsBefore:
		return fmt.Errorf("there is no expiry of kind %d", e.Lifetime)
	case e.Ms > MaxTime, e.Lifetime == For && e.Ms == 0:
		return fmt.Errorf("an expiry of %d ms; 1 to %d are possible", e.Ms, int64(MaxTime))
	case e.IsLease && e.Lifetime != For:
		return fmt.Errorf("a lease needs a TTL")
	case e.Lifetime != Forever && c.Kind != Put && c.Kind != Expire && (c.Kind != Reap || !e.IsLease):
		return fmt.Errorf("only Put and Expire set an expiry")
	case c.Kind == Expire && e.Lifetime == AsBefore:
		return fmt.Errorf("an Expire cannot keep the expiry: give ttl_ms, at_ms or never")
	case c.When > IfExpiresSooner, c.When != Always && c.Kind != Expire:
		return fmt.Errorf("there is no restriction of kind %d here", c.When)
	}
	return nil
}

func (c *Command) checkWrites() error {
	bytes := 0
	for i := range c.Writes {
		w := &c.Writes[i]
		if (!w.Kind.IsWrite() && !w.Kind.IsRemoval()) || w.Session != (Session{}) {
			return fmt.Errorf("write %d: a batch holds only single-key writes without their own session", i)
		}
		if err := w.validateNested(); err != nil {
			return fmt.Errorf("write %d: %w", i, err)
		}
		bytes += len(w.Key) + len(w.Value) + len(w.Condition.Value)
	}
	return CheckBatch(len(c.Writes), bytes)
}

// CheckBatch checks the size of a batch.
func CheckBatch(writes, bytes int) error {
	switch {
	case writes == 0:
		return fmt.Errorf("the batch is empty")
	case writes > MaxBatch:
		return redislimit.Request.Errorf("the batch has %d writes, at most %d are allowed", writes, MaxBatch)
	case bytes > MaxBatchBytes:
		return tooLarge(redislimit.Request, "batch", bytes, MaxBatchBytes)
	}
	return nil
}
