package rest

import (
	"bytes"
	"context"
	"fmt"
	"net/http"

	"github.com/miruvor/miruvor/internal/redislimit"
	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/router/internal/api/calls"
)

// batchResponse has one answer per operation, in their order.
type batchResponse struct {
	// Applied is false if a write has failed, or if the batch was atomic and has been rolled back.
	Applied bool `json:"applied"`
	// Error is set if a write has failed in a batch that is not atomic.
	Error   *failure `json:"error,omitempty"`
	Answers []any    `json:"answers"`

	bytes int // the size of the values that were read or replaced
}

// found is the JSON result of one get within a batch.
type found struct {
	Found       bool      `json:"found"`
	Type        string    `json:"type,omitempty"`
	Value       *string   `json:"value,omitempty"`
	ValueBase64 []byte    `json:"value_base64,omitempty"`
	Version     number    `json:"version,omitempty"`
	Expires     timestamp `json:"expires,omitempty"`
}

func (h *handler) batch(w http.ResponseWriter, r *http.Request) {
	serveOperations(h, w, r, "batch", parseBatch, h.executeBatch)
}

// wholeBatch selects one namespace for the writes and the reads, and checks the rights for the reads before any write runs.
// Each of the two parts is then admitted and charged as a call of its own.
var wholeBatch = calls.Row[*batch]{Action: "batch_get", Prepare: authorizeReads, WhileStopping: true}

func (h *handler) executeBatch(ctx context.Context, w http.ResponseWriter, b *batch) {
	call, d := wholeBatch.Admit(ctx, h.config.Calls, b)
	if d != nil {
		refuse(w, d)
		return
	}
	if !b.hasWithTypes {
		// Apply the default for the option "with_types": it is on if the caller has selected a namespace or database.
		// With the option, a get of a collection returns the collection's type instead of failing.
		b.withTypes = call.Keys != nil
	}
	response, err := b.execute(call.Context, h.config.KV)
	if err != nil {
		refuse(w, detailOf(err))
		return
	}
	release, d := h.reserve(int64(response.bytes))
	if d != nil {
		b.withhold(&response, d) // omit the values, but still report the outcomes of the writes
	} else {
		defer release()
	}
	status := http.StatusOK
	switch {
	case response.Error != nil:
		status = http.StatusUnprocessableEntity // the status of the write's own error would invite a retry of all
	case !response.Applied:
		status = http.StatusPreconditionFailed
	}
	replyValues(w, status, response, response.bytes)
}

// batch is the parsed body of a batch request, which may mix reads and writes. The fields writesAt and readsAt give
// the position of each write and read in the request.
type batch struct {
	atomic    bool // all writes apply or none; such a batch has no reads
	oneMoment bool // all reads must see one consistent snapshot
	withTypes bool // a get of a collection returns its type instead of an error
	size      int
	writes    []*kvpb.Write
	writesAt  []int
	reads     [][]byte
	readsAt   []int

	hasWithTypes bool // set if the request's body has the JSON field "with_types"
}

// parseBatch parses the body of a batch request. It refuses the whole body if any part is invalid.
func parseBatch(body []byte, maxValueBytes int64) (*batch, *kvpb.ErrorDetail) {
	if d := checkJSON(body, "batch"); d != nil {
		return nil, d
	}
	b := &batch{}
	var operations jsonValue
	err := jsonValue(bytes.TrimSpace(body)).fields(func(name string, v jsonValue) (err error) {
		switch name {
		case "atomic":
			b.atomic, err = v.bool()
		case "one_moment":
			b.oneMoment, err = v.bool()
		case "with_types":
			b.hasWithTypes = true
			b.withTypes, err = v.bool()
		case "operations":
			operations = v
			if v[0] != '[' {
				err = v.want("an array")
			}
		default:
			err = errUnknownField
		}
		return err
	})
	if err != nil {
		return nil, invalid("the batch: %v", err)
	}
	if operations == nil {
		return nil, invalid(`the batch: "operations" is missing: give an array`)
	}
	for range operations.children() {
		b.size++
	}
	if b.size > maxOperations {
		return nil, redislimit.Request.Detail("the batch has %d operations, at most %d are allowed", b.size, maxOperations)
	}
	for _, v := range operations.children() {
		i := len(b.reads) + len(b.writes)
		if d := b.add(i, v, maxValueBytes); d != nil {
			d.Message = fmt.Sprintf("operation %d: %s", i, d.Message)
			return nil, d
		}
	}
	return b, nil
}

func (b *batch) add(i int, v jsonValue, maxValueBytes int64) *kvpb.ErrorDetail {
	var o operation
	if d := o.parse(v, maxValueBytes); d != nil {
		return d
	}
	switch {
	case o.op != "get":
		b.writes = append(b.writes, o.write())
		b.writesAt = append(b.writesAt, i)
	case b.atomic:
		return invalid("an atomic batch only writes")
	default:
		b.reads = append(b.reads, o.key)
		b.readsAt = append(b.readsAt, i)
	}
	return nil
}

func authorizeReads(c calls.Call, b *batch) *kvpb.ErrorDetail {
	reads, d := c.Keys.FullKeys(b.reads)
	if d != nil {
		return d
	}
	return c.Caller.AuthorizeReads("batch_get", reads)
}

// execute runs the batch's writes, and then its reads. If the reads fail after writes have run, execute still
// succeeds, and puts the error into each read's answer. The client would otherwise not learn the outcomes of its
// writes.
func (b *batch) execute(ctx context.Context, kv KV) (batchResponse, error) {
	all := batchResponse{Applied: true, Answers: make([]any, b.size)}
	if len(b.writes) > 0 {
		wrote, err := kv.BatchWrite(ctx, &kvpb.BatchWriteRequest{Writes: b.writes, Atomic: b.atomic})
		if err != nil {
			return all, err
		}
		all.Applied = wrote.Applied
		all.bytes = wrote.SizeVT()
		for i, a := range wrote.Answers {
			all.Answers[b.writesAt[i]] = writeOf(a)
			if d := a.GetError(); d != nil && !b.atomic && all.Error == nil {
				all.Applied, all.Error = false, b.failureOfWrite(b.writesAt[i], d)
			}
		}
	}
	if len(b.reads) > 0 {
		read, err := kv.BatchGet(ctx, &kvpb.BatchGetRequest{Keys: b.reads, OneMoment: b.oneMoment, WithTypes: b.withTypes})
		if err != nil && len(b.writes) == 0 {
			return all, err
		}
		all.bytes += read.SizeVT()
		for i, at := range b.readsAt {
			if err != nil {
				all.Answers[at] = failed{failureOf(detailOf(err))}
				continue
			}
			all.Answers[at] = readOf(read.Answers[i])
		}
	}
	return all, nil
}

// failureOfWrite returns the error of a whole batch in which the operation at a position has failed. Beside other
// writes it is no refusal, which would say that nothing was written.
func (b *batch) failureOfWrite(position int, d *kvpb.ErrorDetail) *failure {
	f := failureOf(d)
	if len(b.writes) == 1 {
		return &f
	}
	f.Message = fmt.Sprintf("operation %d has failed, and the answers say which others took effect: %s", position, d.Message)
	if d.Kind == kvpb.Kind_KIND_REFUSED {
		f.Kind = kvpb.Kind_KIND_UNKNOWN.Word()
	}
	return &f
}

// withhold shrinks a response that does not fit the memory budget. Each read gets the error d instead of its value.
// Each write keeps its outcome, but loses the key's previous value.
func (b *batch) withhold(all *batchResponse, d *kvpb.ErrorDetail) {
	for _, at := range b.writesAt {
		if w, ok := all.Answers[at].(written); ok && w.Previous != nil {
			w.Previous.Value = nil
			w.Previous.ValueBase64 = nil
			w.Previous.ValueOmitted = true
		}
	}
	for _, at := range b.readsAt {
		all.Answers[at] = failed{failureOf(d)}
	}
}

func writeOf(a *kvpb.WriteAnswer) any {
	if d := a.GetError(); d != nil {
		return failed{failureOf(d)}
	}
	body, _, _ := resultOf(a)
	return body
}

func readOf(a *kvpb.BatchGetAnswer) any {
	if d := a.GetError(); d != nil {
		return failed{failureOf(d)}
	}
	return foundOf(a.GetValue())
}

func foundOf(v *kvpb.GetResponse) found {
	got := found{Found: v.GetFound(), Type: typeName(v.GetType()), Version: number(v.GetVersion()), Expires: timestamp(v.GetExpiryMs())}
	if got.Found && got.Type == "" {
		got.Value, got.ValueBase64 = split(v.Value)
	}
	return got
}
