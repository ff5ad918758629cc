package adminview

import (
	"github.com/miruvor/miruvor/proto/pdpb"
)

// Why explains the schedulers' decisions for a shard or a store.
type Why struct {
	Remarks []Remark `json:"remarks"`
}

// Remark is one scheduler's explanation of a decision about a shard or a store.
type Remark struct {
	Scheduler  string    `json:"scheduler"`
	Text       string    `json:"text"`
	Candidates []Verdict `json:"candidates,omitempty"`
}

// Verdict says whether a scheduler may choose a store. Filter names the check that rules the store out, or is empty.
type Verdict struct {
	Store  uint64 `json:"store"`
	Filter string `json:"filter,omitempty"`
	Why    string `json:"why,omitempty"`
}

// WhyOf converts the schedulers' explanations of their decisions to the form that is displayed.
func WhyOf(a *pdpb.WhyResponse) Why {
	v := Why{Remarks: []Remark{}}
	for _, r := range a.Remarks {
		remark := Remark{Scheduler: r.Scheduler, Text: r.Text}
		for _, c := range r.Candidates {
			remark.Candidates = append(remark.Candidates, Verdict{c.Store, c.Filter, c.Why})
		}
		v.Remarks = append(v.Remarks, remark)
	}
	return v
}
