package resp_test

import (
	"context"
	"math/big"
	"slices"
	"strconv"
	"strings"
	"sync"
	"time"

	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/router/resp"
)

// model is a store of one map: what a shard is to mean, in as few words as
// possible. hold lets a test keep requests back.
type model struct {
	mu      sync.Mutex
	rows    map[string]row
	version uint64
	skew    time.Duration // of its clock
	started []*kvpb.Request
	hold    func(r *kvpb.Request, carryOut func()) bool // true: carryOut is called later
}

type row struct {
	value   []byte
	version uint64
	expiry  uint64
}

func newModel() *model { return &model{rows: map[string]row{}} }

func (m *model) Start(_ context.Context, r *kvpb.Request, respond func(*kvpb.Response)) {
	m.mu.Lock()
	m.started = append(m.started, r)
	hold := m.hold
	m.mu.Unlock()
	carryOut := func() {
		m.mu.Lock()
		answer := m.apply(r)
		m.mu.Unlock()
		respond(answer)
	}
	if hold == nil || !hold(r, carryOut) {
		carryOut()
	}
}

func (m *model) now() uint64 { return uint64(time.Now().Add(m.skew).UnixMilli()) }

func (m *model) count() int {
	m.mu.Lock()
	defer m.mu.Unlock()
	return len(m.started)
}

func (m *model) Scan(_ context.Context, r *kvpb.ScanRequest, yield func(*kvpb.Record) bool) error {
	m.mu.Lock()
	var keys []string
	for key := range m.rows {
		if _, ok := m.get(key); ok && key >= string(r.Start) && (len(r.End) == 0 || key < string(r.End)) {
			keys = append(keys, key)
		}
	}
	m.mu.Unlock()
	slices.Sort(keys)
	if r.Reverse {
		slices.Reverse(keys)
	}
	for i, key := range keys {
		if r.Limit > 0 && uint64(i) == r.Limit || !yield(&kvpb.Record{Key: []byte(key)}) {
			break
		}
	}
	return nil
}

func (m *model) DeleteRange(context.Context, *kvpb.DeleteRangeRequest) error {
	m.mu.Lock()
	defer m.mu.Unlock()
	clear(m.rows)
	return nil
}

func (m *model) Ready() bool { return true }

func (m *model) Status() resp.Status {
	return resp.Status{Shards: 16, ShardsWithLeader: 16, Copies: 3, RoutesVersion: 1, RoutesAge: time.Second}
}

// get finds a record that has not expired. The lock is held.
func (m *model) get(key string) (row, bool) {
	r, ok := m.rows[key]
	if ok && r.expiry != 0 && r.expiry <= m.now() {
		delete(m.rows, key)
		return row{}, false
	}
	return r, ok
}

func (m *model) set(key string, value []byte, expiry uint64) {
	m.version++
	m.rows[key] = row{value, m.version, expiry}
	m.get(key) // a time that has passed removes it
}

func (m *model) apply(r *kvpb.Request) *kvpb.Response {
	switch call := r.Call.(type) {
	case *kvpb.Request_Get:
		return m.applyGet(call.Get)
	case *kvpb.Request_Put:
		a := m.put(call.Put)
		if a.Applied {
			a.Version = m.version
		}
		return &kvpb.Response{Answer: &kvpb.Response_Put{Put: a}}
	case *kvpb.Request_Delete:
		old, ok := m.get(string(call.Delete.Key))
		a := &kvpb.DeleteResponse{Applied: m.holds(call.Delete.Key, call.Delete.Condition), Existed: ok}
		if a.Applied {
			delete(m.rows, string(call.Delete.Key))
		}
		if ok {
			a.Previous = &kvpb.Record{Value: old.value}
		}
		return &kvpb.Response{Answer: &kvpb.Response_Delete{Delete: a}}
	case *kvpb.Request_Increment:
		return m.increment(call.Increment)
	case *kvpb.Request_IncrementFloat:
		return m.incrementFloat(call.IncrementFloat)
	case *kvpb.Request_Append:
		old, _ := m.get(string(call.Append.Key))
		value := append(slices.Clone(old.value), call.Append.Value...)
		m.set(string(call.Append.Key), value, old.expiry)
		return &kvpb.Response{Answer: &kvpb.Response_Append{Append: &kvpb.AppendResponse{Length: uint64(len(value))}}}
	case *kvpb.Request_SetRange:
		old, _ := m.get(string(call.SetRange.Key))
		value := slices.Clone(old.value)
		if end := int(call.SetRange.Offset) + len(call.SetRange.Value); end > len(value) {
			value = append(value, make([]byte, end-len(value))...)
		}
		copy(value[call.SetRange.Offset:], call.SetRange.Value)
		m.set(string(call.SetRange.Key), value, old.expiry)
		return &kvpb.Response{Answer: &kvpb.Response_SetRange{SetRange: &kvpb.SetRangeResponse{Length: uint64(len(value))}}}
	case *kvpb.Request_Generic:
		return m.setBit(call.Generic)
	case *kvpb.Request_Expire:
		return m.expire(call.Expire)
	case *kvpb.Request_Txn:
		return m.txn(call.Txn)
	case *kvpb.Request_BatchWrite:
		return m.batch(call.BatchWrite)
	}
	return refuse(kvpb.Reason_REASON_UNIMPLEMENTED, "the model knows no %v", r)
}

func refuse(r kvpb.Reason, format string, args ...any) *kvpb.Response {
	return &kvpb.Response{Answer: &kvpb.Response_Error{Error: kvpb.Detail(r, format, args...)}}
}

func (m *model) applyGet(r *kvpb.GetRequest) *kvpb.Response {
	old, ok := m.get(string(r.Key))
	a := &kvpb.GetResponse{Found: ok, Value: old.value, Length: uint64(len(old.value)), ExpiryMs: old.expiry, Version: old.version}
	if old.expiry != 0 {
		a.TtlMs = old.expiry - m.now()
	}
	if r.OmitValue {
		a.Value = nil
	}
	return &kvpb.Response{Answer: &kvpb.Response_Get{Get: a}}
}

func (m *model) put(r *kvpb.PutRequest) *kvpb.PutResponse {
	old, ok := m.get(string(r.Key))
	a := &kvpb.PutResponse{Applied: m.holds(r.Key, r.Condition)}
	if ok && (r.ReturnPrevious || !a.Applied) {
		a.Previous = &kvpb.Record{Value: old.value}
	}
	if a.Applied {
		m.set(string(r.Key), r.Value, m.until(r.Expiry, old.expiry))
	}
	return a
}

func (m *model) setBit(r *kvpb.GenericWrite) *kvpb.Response {
	old, _ := m.get(string(r.Key))
	value := make([]byte, max(len(old.value), int(r.Number/8)+1))
	copy(value, old.value)
	bits, at := new(big.Int).SetBytes(value), 8*len(value)-1-int(r.Number)
	result := &kvpb.GenericResult{Op: r.Op, Applied: true, Number: int64(bits.Bit(at))}
	m.set(string(r.Key), bits.SetBit(bits, at, uint(r.Value[0]-'0')).FillBytes(value), old.expiry)
	return &kvpb.Response{Answer: &kvpb.Response_Generic{Generic: result}}
}

func (m *model) until(e *kvpb.Expiry, old uint64) uint64 {
	switch is := e.GetIs().(type) {
	case *kvpb.Expiry_TtlMs:
		return m.now() + is.TtlMs
	case *kvpb.Expiry_AtMs:
		return is.AtMs
	case *kvpb.Expiry_Keep:
		return old
	}
	return 0
}

func (m *model) increment(r *kvpb.IncrementRequest) *kvpb.Response {
	old, ok := m.get(string(r.Key))
	n, err := strconv.ParseInt(string(old.value), 10, 64)
	if ok && (err != nil || strconv.FormatInt(n, 10) != string(old.value)) {
		return refuse(kvpb.Reason_REASON_NOT_AN_INTEGER, "")
	}
	sum := n + r.Delta
	if r.Delta > 0 && sum < n || r.Delta < 0 && sum > n {
		return refuse(kvpb.Reason_REASON_OVERFLOW, "")
	}
	m.set(string(r.Key), strconv.AppendInt(nil, sum, 10), old.expiry)
	return &kvpb.Response{Answer: &kvpb.Response_Increment{Increment: &kvpb.IncrementResponse{Value: sum, Version: m.version}}}
}

func (m *model) incrementFloat(r *kvpb.IncrementFloatRequest) *kvpb.Response {
	old, ok := m.get(string(r.Key))
	x, y := parseFloat("0"), parseFloat(r.Delta)
	if ok {
		x = parseFloat(string(old.value))
	}
	if x == nil || y == nil {
		return refuse(kvpb.Reason_REASON_NOT_A_NUMBER, "")
	}
	if x.IsInf() || y.IsInf() {
		return refuse(kvpb.Reason_REASON_OVERFLOW, "")
	}
	text := x.Add(x, y).Text('f', 17)
	text = strings.TrimSuffix(strings.TrimRight(text, "0"), ".")
	if text == "-0" {
		text = "0"
	}
	m.set(string(r.Key), []byte(text), old.expiry)
	return &kvpb.Response{Answer: &kvpb.Response_IncrementFloat{IncrementFloat: &kvpb.IncrementFloatResponse{Value: text}}}
}

func parseFloat(s string) *big.Float {
	if s == "" || strings.ContainsAny(s, " _pP") && !strings.HasPrefix(s, "0x") {
		return nil
	}
	f, _, err := big.ParseFloat(s, 0, 64, big.ToNearestEven)
	if err != nil {
		f, _, err = big.ParseFloat(s, 10, 64, big.ToNearestEven)
	}
	if err != nil {
		return nil
	}
	return f
}

func (m *model) expire(r *kvpb.ExpireRequest) *kvpb.Response {
	old, ok := m.get(string(r.Key))
	a := &kvpb.ExpireResponse{Existed: ok}
	if ok && r.ReturnPrevious {
		a.Previous = &kvpb.Record{Value: old.value}
	}
	next := m.until(r.Expiry, old.expiry)
	switch r.When {
	case kvpb.ExpireWhen_EXPIRE_WHEN_HAS_NONE:
		a.Applied = old.expiry == 0
	case kvpb.ExpireWhen_EXPIRE_WHEN_HAS_ONE:
		a.Applied = old.expiry != 0
	case kvpb.ExpireWhen_EXPIRE_WHEN_LATER:
		a.Applied = old.expiry != 0 && next > old.expiry
	case kvpb.ExpireWhen_EXPIRE_WHEN_SOONER:
		a.Applied = old.expiry == 0 || next < old.expiry
	case kvpb.ExpireWhen_EXPIRE_WHEN_CUT_SHORT:
		a.Applied = old.expiry != 0 && next < old.expiry
	default:
		a.Applied = true
	}
	if a.Applied = a.Applied && ok; a.Applied {
		m.set(string(r.Key), old.value, next)
	}
	return &kvpb.Response{Answer: &kvpb.Response_Expire{Expire: a}}
}
