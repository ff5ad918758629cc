package routertest

import (
	"bytes"
	"fmt"
	"strconv"

	"google.golang.org/protobuf/proto"

	"github.com/miruvor/miruvor/internal/ident"
	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/proto/metapb"
)

// answer is what a store says to a request; nil is silence.
func (c *Cluster) answer(store ident.StoreID, r *kvpb.Request) *kvpb.Response {
	c.mu.Lock()
	script := c.script
	c.asked[store]++
	c.mu.Unlock()
	if script != nil {
		apply := func() *kvpb.Response {
			c.mu.Lock()
			defer c.mu.Unlock()
			return c.apply(c.shards[ident.ShardID(r.Target.Shard)], r)
		}
		if answer, played := script(store, r, apply); played {
			return answer
		}
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	s := c.shards[ident.ShardID(r.Target.Shard)]
	if refusal := c.refusal(store, s, r); refusal != nil {
		return Refuse(refusal)
	}
	return c.apply(s, r)
}

// Refuse makes an answer of an error.
func Refuse(d *kvpb.ErrorDetail) *kvpb.Response {
	return &kvpb.Response{Answer: &kvpb.Response_Error{Error: d}}
}

func (c *Cluster) refusal(store ident.StoreID, s *shard, r *kvpb.Request) *kvpb.ErrorDetail {
	switch {
	case s == nil:
		return kvpb.Detail(kvpb.Reason_REASON_NO_SHARD, "store %d does not host shard %d", store, r.Target.Shard)
	case s.leader != store:
		d := kvpb.Detail(kvpb.Reason_REASON_NOT_LEADER, "store %d does not lead shard %d", store, s.id)
		d.Term = s.term
		if c.hints && s.leader != 0 {
			d.Leader = &kvpb.LeaderHint{Store: uint64(s.leader), Generation: s.epoch.Generation, Term: s.term}
		}
		return d
	case r.Target.Epoch.GetGeneration() != s.epoch.Generation || r.Target.Epoch.GetVersion() != s.epoch.Version:
		d := kvpb.Detail(kvpb.Reason_REASON_EPOCH_STALE, "shard %d is of another epoch", s.id)
		d.Epoch = &metapb.Epoch{Generation: s.epoch.Generation, Version: s.epoch.Version}
		return d
	}
	return nil
}

// apply carries a request out, a write of a session once. The lock is held.
func (c *Cluster) apply(s *shard, r *kvpb.Request) *kvpb.Response {
	if r.Session == nil {
		return c.do(s, r)
	}
	client := fmt.Sprint(s.id, "/", r.Session.Client)
	if r.Session.Sequence < c.answered[client] {
		return Refuse(kvpb.Detail(kvpb.Reason_REASON_SESSION_EXPIRED, "shard %d has forgotten the write", s.id))
	}
	c.answered[client] = max(c.answered[client], r.Session.AnsweredBelow)
	name := fmt.Sprint(client, "/", r.Session.Sequence)
	if c.outcomes[name] == nil {
		c.outcomes[name] = c.do(s, r)
	} else {
		c.replayed++
	}
	return proto.Clone(c.outcomes[name]).(*kvpb.Response)
}

func (c *Cluster) do(s *shard, r *kvpb.Request) *kvpb.Response {
	switch call := r.Call.(type) {
	case *kvpb.Request_Get:
		old, found := s.rows.Get(string(call.Get.Key))
		got := &kvpb.GetResponse{Found: found, Value: old.value, Version: old.version, Length: uint64(len(old.value))}
		if call.Get.OmitValue || r.LongestValue > 0 && got.Length > uint64(r.LongestValue) {
			got.Value = nil
		}
		return &kvpb.Response{Answer: &kvpb.Response_Get{Get: got}}
	case *kvpb.Request_Put:
		return c.put(s, call.Put)
	case *kvpb.Request_Delete:
		return c.delete(s, call.Delete)
	case *kvpb.Request_Increment:
		return c.increment(s, call.Increment)
	case *kvpb.Request_BatchWrite:
		return c.batch(s, call.BatchWrite)
	case *kvpb.Request_Txn:
		return c.txn(s, call.Txn)
	case *kvpb.Request_DeletePage:
		return c.deletePage(s, call.DeletePage)
	}
	return scan(s, r.GetScanPage())
}

func (c *Cluster) put(s *shard, r *kvpb.PutRequest) *kvpb.Response {
	old, found := s.rows.Get(string(r.Key))
	answer := &kvpb.PutResponse{Applied: holds(r.Condition, old, found)}
	if found && (r.ReturnPrevious || !answer.Applied) {
		answer.Previous = &kvpb.Record{Key: r.Key, Value: old.value, Version: old.version}
	}
	if answer.Applied {
		c.applied[string(r.Key)]++
		answer.Version = old.version + 1
		s.rows.Set(string(r.Key), row{r.Value, answer.Version})
	}
	return &kvpb.Response{Answer: &kvpb.Response_Put{Put: answer}}
}

func (c *Cluster) delete(s *shard, r *kvpb.DeleteRequest) *kvpb.Response {
	old, found := s.rows.Get(string(r.Key))
	answer := &kvpb.DeleteResponse{Applied: holds(r.Condition, old, found), Existed: found}
	if found && (r.ReturnPrevious || !answer.Applied) {
		answer.Previous = &kvpb.Record{Key: r.Key, Value: old.value, Version: old.version}
	}
	if answer.Applied {
		c.applied[string(r.Key)]++
		s.rows.Delete(string(r.Key))
	}
	return &kvpb.Response{Answer: &kvpb.Response_Delete{Delete: answer}}
}

func (c *Cluster) increment(s *shard, r *kvpb.IncrementRequest) *kvpb.Response {
	old, found := s.rows.Get(string(r.Key))
	n, err := strconv.ParseInt(string(old.value), 10, 64)
	if found && err != nil {
		return Refuse(kvpb.Detail(kvpb.Reason_REASON_NOT_AN_INTEGER, "%q is not an integer", old.value))
	}
	c.applied[string(r.Key)]++
	n += r.Delta
	s.rows.Set(string(r.Key), row{strconv.AppendInt(nil, n, 10), old.version + 1})
	return &kvpb.Response{Answer: &kvpb.Response_Increment{Increment: &kvpb.IncrementResponse{Applied: true, Value: n, Version: old.version + 1}}}
}

// batch knows puts and deletes. An atomic one is done only if every condition
// holds beforehand.
func (c *Cluster) batch(s *shard, r *kvpb.BatchWriteRequest) *kvpb.Response {
	answer := &kvpb.BatchWriteResponse{Applied: true}
	for _, w := range r.Writes {
		old, found := s.rows.Get(string(w.GetPut().GetKey()))
		if r.Atomic && !holds(w.GetPut().GetCondition(), old, found) {
			answer.Applied = false
		}
	}
	for _, w := range r.Writes {
		switch {
		case !answer.Applied:
			answer.Answers = append(answer.Answers, &kvpb.WriteAnswer{Is: &kvpb.WriteAnswer_Put{Put: &kvpb.PutResponse{}}})
		case w.GetDelete() != nil:
			gone := c.delete(s, w.GetDelete()).GetDelete()
			answer.Answers = append(answer.Answers, &kvpb.WriteAnswer{Is: &kvpb.WriteAnswer_Delete{Delete: gone}})
		default:
			put := c.put(s, w.GetPut()).GetPut()
			answer.Answers = append(answer.Answers, &kvpb.WriteAnswer{Is: &kvpb.WriteAnswer_Put{Put: put}})
		}
	}
	return &kvpb.Response{Answer: &kvpb.Response_BatchWrite{BatchWrite: answer}}
}

func (c *Cluster) deletePage(s *shard, r *kvpb.DeletePageRequest) *kvpb.Response {
	page := &kvpb.DeletePageResponse{}
	var keys []string
	s.rows.Ascend(string(r.Start), func(key string, _ row) bool {
		switch {
		case len(r.End) > 0 && key >= string(r.End):
			return false
		case len(keys) == int(r.Limit):
			page.Next = []byte(key)
			return false
		}
		keys = append(keys, key)
		return true
	})
	for _, key := range keys {
		s.rows.Delete(key)
	}
	page.Deleted = uint32(len(keys))
	return &kvpb.Response{Answer: &kvpb.Response_DeletePage{DeletePage: page}}
}

func holds(c *kvpb.Condition, old row, found bool) bool {
	switch is := c.GetIs().(type) {
	case *kvpb.Condition_Absent:
		return !found
	case *kvpb.Condition_Present:
		return found
	case *kvpb.Condition_Version:
		return found && old.version == is.Version
	case *kvpb.Condition_Value:
		return found && bytes.Equal(old.value, is.Value)
	}
	return true
}

func scan(s *shard, r *kvpb.ScanPageRequest) *kvpb.Response {
	page, size := &kvpb.ScanPageResponse{}, 0
	take := func(key string, row row) bool {
		if key < string(r.Start) || len(r.End) > 0 && key >= string(r.End) {
			return r.Reverse && key >= string(r.End) // a reverse walk begins above the range
		}
		if r.Limit > 0 && len(page.Records) == int(r.Limit) || size >= int(r.MaxBytes) {
			page.More = true
			return false
		}
		record := &kvpb.Record{Key: []byte(key), Version: row.version}
		if !r.KeysOnly {
			record.Value = row.value
		}
		page.Records = append(page.Records, record)
		size += record.SizeVT()
		return true
	}
	switch {
	case !r.Reverse:
		s.rows.Ascend(string(r.Start), take)
	case len(r.End) > 0:
		s.rows.Descend(string(r.End), take)
	default:
		s.rows.Reverse(take)
	}
	return &kvpb.Response{Answer: &kvpb.Response_ScanPage{ScanPage: page}}
}
