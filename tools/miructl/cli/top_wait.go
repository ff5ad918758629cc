package cli

import (
	"fmt"
	"strings"

	"github.com/miruvor/miruvor/proto/loadpb"
)

// waitView is what a slow request has waited for longest.
type waitView struct {
	Cause  string `json:"cause"`
	TookUs int64  `json:"took_us"`
	keyNameView
	Namespace string `json:"namespace,omitempty"`
	User      string `json:"user,omitempty"`
	Shard     uint64 `json:"shard,omitempty"`
	Store     uint64 `json:"store,omitempty"`
	// What says the same in words.
	What string `json:"what"`
}

func viewWait(w *loadpb.Wait) *waitView {
	if w == nil {
		return nil
	}
	key := viewKeyName(w.Key)
	return &waitView{
		Cause: strings.ToLower(strings.TrimPrefix(w.Cause.String(), "CAUSE_")), TookUs: w.TookUs, keyNameView: key,
		Namespace: w.Namespace, User: w.User, Shard: w.Shard, Store: w.Store, What: w.Text(key.text()),
	}
}

func (w *waitView) text() string {
	if w == nil {
		return "-"
	}
	return fmt.Sprintf("%s (%d ms)", w.What, w.TookUs/1000)
}
