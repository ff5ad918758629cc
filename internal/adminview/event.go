package adminview

import (
	"fmt"

	"github.com/miruvor/miruvor/proto/pdpb"
)

// Events is the cluster's recent past.
type Events struct {
	Events []Event `json:"events"`
}

// Event is a health entry, a series of operations or an election. pdpb.Event explains the fields.
type Event struct {
	ID   uint64 `json:"id"`
	Type string `json:"type"`
	Kind string `json:"kind,omitempty"`
	What string `json:"what"`
	// Remark gives the repetitions and failures in words.
	Remark         string `json:"remark,omitempty"`
	Began          string `json:"began"`
	Ended          string `json:"ended,omitempty"`
	EndEstimated   bool   `json:"end_estimated,omitempty"`
	Count          uint32 `json:"count"`
	Failed         uint32 `json:"failed,omitempty"`
	Outage         bool   `json:"outage"`
	ActionRequired bool   `json:"action_required"`
	Store          uint64 `json:"store,omitempty"`
	Shard          uint64 `json:"shard,omitempty"`
}

// EventsOf converts the placement driver's list of events to the form that is displayed.
func EventsOf(a *pdpb.ListEventsResponse) Events {
	v := Events{Events: []Event{}}
	for _, e := range a.Events {
		v.Events = append(v.Events, Event{
			ID: e.Id, Type: e.Type, Kind: e.Kind, What: e.What, Remark: remarkOn(e),
			Began: Clock(e.BeganMs), Ended: Clock(e.EndedMs), EndEstimated: e.EndEstimated, Count: e.Count, Failed: e.Failed,
			Outage: e.Outage, ActionRequired: e.ActionRequired, Store: e.Store, Shard: e.Shard,
		})
	}
	return v
}

func remarkOn(e *pdpb.Event) string {
	switch {
	case e.Count <= 1:
		return e.Failure
	case e.Type != pdpb.EventOperation:
		return fmt.Sprintf("%d times", e.Count)
	case e.Failed == 0:
		return fmt.Sprintf("the last of %d operations by %s", e.Count, e.Kind)
	}
	return fmt.Sprintf("the last of %d operations by %s, of which %d did not complete (%s)", e.Count, e.Kind, e.Failed, e.Failure)
}
