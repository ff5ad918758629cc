package rest

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"net/http"
	"slices"
	"strings"

	"github.com/miruvor/miruvor/internal/redislimit"
	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/shard/write"
)

// txnResponse is the JSON response to a transaction. It has one answer for each operation of the branch that ran,
// "then" or "else".
type txnResponse struct {
	Succeeded bool    `json:"succeeded"`
	Applied   bool    `json:"applied"`
	FailedOp  *uint32 `json:"failed_op,omitempty"`
	Answers   []any   `json:"answers"`
}

func (h *handler) txn(w http.ResponseWriter, r *http.Request) {
	serveOperations(h, w, r, "transaction", parseTxn, h.executeTxn)
}

func (h *handler) executeTxn(ctx context.Context, w http.ResponseWriter, txn *kvpb.TxnRequest) {
	// A get of a long string must stop the writes, which might otherwise delete what the caller has not received.
	isWrite := func(op *kvpb.TxnOp) bool { return op.GetWrite() != nil }
	txn.StopAtLimit = slices.ContainsFunc(txn.ThenOps, isWrite) || slices.ContainsFunc(txn.ElseOps, isWrite)
	response, err := h.config.KV.Do(ctx, &kvpb.Request{Call: &kvpb.Request_Txn{Txn: txn}})
	if err != nil {
		refuse(w, detailOf(err))
		return
	}
	got := response.GetTxn()
	release, busy := h.reserve(int64(2 * got.SizeVT()))
	if busy != nil {
		write.OmitValues(got, busy)
	} else {
		defer release()
	}
	status := http.StatusOK
	if !got.Succeeded || !got.Applied {
		status = http.StatusPreconditionFailed
	}
	replyValues(w, status, txnResponseOf(got), got.SizeVT())
}

// parseTxn parses the body of a transaction. It refuses the whole body if any part is invalid.
func parseTxn(body []byte, maxValueBytes int64) (*kvpb.TxnRequest, *kvpb.ErrorDetail) {
	if d := checkJSON(body, "transaction"); d != nil {
		return nil, d
	}
	p := txnParser{txn: &kvpb.TxnRequest{}, maxValueBytes: maxValueBytes}
	var d *kvpb.ErrorDetail
	err := jsonValue(bytes.TrimSpace(body)).fields(func(name string, v jsonValue) error {
		switch {
		case name != "compare" && name != "then" && name != "else":
			return errUnknownField
		case v[0] != '[':
			return v.want("an array")
		case d == nil:
			d = p.addAll(name, v)
		}
		return nil
	})
	if err != nil {
		return nil, invalid("the transaction: %v", err)
	}
	return p.txn, d
}

type txnParser struct {
	txn            *kvpb.TxnRequest
	parts, records int
	maxValueBytes  int64
}

func (p *txnParser) addAll(list string, array jsonValue) *kvpb.ErrorDetail {
	before := p.parts
	for _, v := range array.children() {
		if p.parts == maxOperations {
			return redislimit.Request.Detail("the transaction has more than %d comparisons and operations, the maximum", maxOperations)
		}
		var d *kvpb.ErrorDetail
		switch list {
		case "compare":
			d = p.addCompare(v)
		case "then":
			d = p.addOp(&p.txn.ThenOps, v)
		default:
			d = p.addOp(&p.txn.ElseOps, v)
		}
		if d != nil {
			d.Message = fmt.Sprintf("%s[%d]: %s", list, p.parts-before, d.Message)
			return d
		}
		p.parts++
	}
	return nil
}

// addCompare parses one comparison and adds it to the transaction. It reuses the parser for operations such as put,
// because the JSON fields for the key and the condition are the same.
func (p *txnParser) addCompare(v jsonValue) *kvpb.ErrorDetail {
	var o operation
	var keys jsonValue
	err := v.fields(func(name string, v jsonValue) error {
		switch {
		case name == "range":
			keys = v
			return nil
		case !strings.HasPrefix(name, "key") && !strings.HasPrefix(name, "if_"):
			return errUnknownField
		}
		return o.set(name, v)
	})
	if err != nil {
		return invalid("%v", err)
	}
	if keys != nil && o.key == nil && len(o.conditionNames()) == 0 {
		return p.addRange(keys)
	}
	if keys != nil || len(o.key) == 0 || len(o.conditionNames()) != 1 {
		return invalid(`give "key" and exactly one of "if_absent", "if_present", "if_version" and "if_value", or only "range"`)
	}
	p.txn.Compare = append(p.txn.Compare, &kvpb.Compare{Key: o.key, Condition: o.condition()})
	return o.checkSizes(p.maxValueBytes)
}

func (p *txnParser) addRange(v jsonValue) *kvpb.ErrorDetail {
	r := &kvpb.RangeCondition{}
	bounds := map[string]*[]byte{"prefix": &r.Prefix, "start": &r.Start, "end": &r.End}
	var records jsonValue
	err := v.fields(func(name string, v jsonValue) error {
		switch plain, isBase64 := strings.CutSuffix(name, "_base64"); {
		case name == "records" && v[0] != '[':
			return v.want("an array")
		case name == "records":
			records = v
			return nil
		case bounds[plain] == nil:
			return errUnknownField
		case isBase64:
			return setOnce(bounds[plain], v.base64, plain)
		}
		return setOnce(bounds[name], v.text, name+"_base64")
	})
	if err != nil {
		return invalid("the range: %v", err)
	}
	if records == nil {
		return invalid(`the range needs "records": give those of a scan, or [] if it must be empty`)
	}
	for _, v := range records.children() {
		if p.records++; p.records > maxOperations {
			return redislimit.Request.Detail("the ranges have more than %d records, the maximum", maxOperations)
		}
		record, err := parseKeyVersion(v)
		if err != nil {
			return invalid("records[%d]: %v", len(r.Records), err)
		}
		r.Records = append(r.Records, record)
	}
	p.txn.Compare = append(p.txn.Compare, &kvpb.Compare{Range: r})
	return nil
}

func parseKeyVersion(v jsonValue) (*kvpb.KeyVersion, error) {
	var o operation
	err := v.fields(func(name string, v jsonValue) error {
		switch name {
		case "key", "key_base64":
			return o.set(name, v)
		case "version":
			return o.set("if_version", v)
		}
		return errUnknownField
	})
	if err != nil || len(o.key) == 0 || o.ifVersion == nil {
		return nil, cmp.Or(err, errors.New(`give "key" and "version"`))
	}
	return &kvpb.KeyVersion{Key: o.key, Version: *o.ifVersion}, nil
}

func (p *txnParser) addOp(branch *[]*kvpb.TxnOp, v jsonValue) *kvpb.ErrorDetail {
	var o operation
	switch d := o.parse(v, p.maxValueBytes); {
	case d != nil:
		return d
	case o.op == "get":
		*branch = append(*branch, &kvpb.TxnOp{Is: &kvpb.TxnOp_Get{Get: &kvpb.GetRequest{Key: o.key}}})
	default:
		*branch = append(*branch, &kvpb.TxnOp{Is: &kvpb.TxnOp_Write{Write: o.write()}})
	}
	return nil
}

func txnResponseOf(got *kvpb.TxnResponse) txnResponse {
	out := txnResponse{Succeeded: got.Succeeded, Applied: got.Applied, Answers: make([]any, len(got.Answers))}
	if !got.Applied {
		out.FailedOp = &got.FailedOp
	}
	for i, a := range got.Answers {
		switch {
		case a.GetError() != nil:
			out.Answers[i] = failed{failureOf(a.GetError())}
		case a.GetGet() != nil:
			out.Answers[i] = foundOf(a.GetGet())
		default:
			out.Answers[i] = writeOf(a.GetWrite())
		}
	}
	return out
}
