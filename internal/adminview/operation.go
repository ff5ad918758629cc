package adminview

import (
	"time"

	"github.com/miruvor/miruvor/proto/pdpb"
)

// Operations lists the running and finished changes to shards. It also lists the pending requests of administrators,
// and the stores that are being drained.
type Operations struct {
	Running  []Operation    `json:"running"`
	History  []Operation    `json:"history,omitempty"`
	Requests []AdminRequest `json:"wishes"`
	Drains   []Drain        `json:"drains"`
}

// Operation describes one change to a shard, such as a replica move or a split, and its progress.
type Operation struct {
	Number     uint64   `json:"number"`
	Shard      uint64   `json:"shard"`
	By         string   `json:"by"`
	Why        string   `json:"why"`
	From       string   `json:"from"`
	To         string   `json:"to"`
	Steps      []string `json:"steps"`
	Step       uint32   `json:"step,omitempty"`
	Waits      string   `json:"waits,omitempty"`
	Began      string   `json:"began,omitempty"`
	Ended      string   `json:"ended,omitempty"`
	Outcome    string   `json:"outcome,omitempty"`
	BytesDone  uint64   `json:"bytes_done"`
	BytesTotal uint64   `json:"bytes_total"`
	BytesRate  uint64   `json:"bytes_per_second"`
	LeftMs     uint64   `json:"left_ms"`
	// Children lists the new shards if the operation is a split.
	Children  []uint64 `json:"children,omitempty"`
	Statement []string `json:"statement,omitempty"`
	DryRun    bool     `json:"dry_run,omitempty"`

	Took time.Duration `json:"-"`
}

// AdminRequest is an administrator's pending request to change a shard.
type AdminRequest struct {
	Shard  uint64 `json:"shard"`
	Action string `json:"action"`
	From   uint64 `json:"from"`
	To     uint64 `json:"to"`
	Since  string `json:"since"`
}

// Drain is the progress of emptying a store.
type Drain struct {
	Store        uint64 `json:"store"`
	ReplicasLeft uint32 `json:"replicas_left"`
	BytesLeft    uint64 `json:"bytes_left"`
	LeftMs       uint64 `json:"left_ms"`
	Empty        bool   `json:"empty"`
	Obstacle     string `json:"obstacle,omitempty"`
	Stopped      bool   `json:"stopped,omitempty"`
}

// OperationsOf converts the placement driver's list of operations to the form that is displayed.
func OperationsOf(a *pdpb.ListOperatorsResponse) Operations {
	v := Operations{Running: []Operation{}, Requests: []AdminRequest{}, Drains: []Drain{}}
	for _, op := range a.Running {
		v.Running = append(v.Running, OperationOf(op))
	}
	for _, op := range a.History {
		v.History = append(v.History, OperationOf(op))
	}
	for _, w := range a.Wishes {
		v.Requests = append(v.Requests, adminRequestOf(w))
	}
	for _, d := range a.Drains {
		v.Drains = append(v.Drains, DrainOf(d))
	}
	return v
}

// OperationOf converts an operation from its protobuf form to the form that is displayed.
func OperationOf(op *pdpb.Operator) Operation {
	v := Operation{
		Number: op.Number, Shard: op.Shard, By: op.By, Why: op.Why, From: op.From, To: op.To, Steps: list(op.Steps),
		Step: op.Step, Waits: op.Waits, Began: Clock(op.BeganMs), Ended: Clock(op.EndedMs), Outcome: op.Outcome,
		BytesDone: op.BytesDone, BytesTotal: op.BytesTotal, BytesRate: op.BytesRate, LeftMs: op.LeftMs, Children: op.Children,
	}
	if op.EndedMs > 0 {
		v.Took = time.Duration(op.EndedMs-op.BeganMs) * time.Millisecond
	}
	return v
}

func adminRequestOf(w *pdpb.AdminRequest) AdminRequest {
	action := pdpb.ShardAction_SHARD_ACTION_MOVE
	if w.Action != 0 {
		action = w.Action
	}
	return AdminRequest{w.Shard, enumText(action.String(), "SHARD_ACTION_"), w.From, w.To, Clock(w.SinceMs)}
}

// DrainOf converts the progress of emptying a store to the form that is displayed.
func DrainOf(d *pdpb.Drain) Drain {
	return Drain{d.Store, d.ReplicasLeft, d.BytesLeft, d.LeftMs, d.Empty, d.Obstacle, d.Stopped}
}

// Clock converts Unix milliseconds to a timestamp in RFC 3339 format. It returns "" if ms is zero.
func Clock(ms int64) string {
	if ms == 0 {
		return ""
	}
	return time.UnixMilli(ms).Format(time.RFC3339)
}
