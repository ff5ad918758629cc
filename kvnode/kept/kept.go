// Package kept lets an administrator list, read and discard the copies that a store keeps (R65): former
// replicas, and data directories that were set aside. Package coverage decides which are kept.
//
// The package has no state. Each Source owns its copies, and page.go turns their keys into the records
// of a backup.
package kept

import (
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/miruvor/miruvor/proto/pdpb"
	"github.com/miruvor/miruvor/shard/engine"
)

// Source holds one kind of kept copies, such as former replicas. List may run concurrently with the other methods,
// which run one at a time.
type Source interface {
	// List describes the copies. It is called for each heartbeat, and so must not wait for the disk.
	List() []*pdpb.KeptCopy
	// Read calls the callback with a view of each space of the named copy. Read is called once for each page of an
	// export. If several views have the same key, the first view wins.
	Read(name string, read func([]engine.View) error) error
	// Discard deletes a copy for good.
	Discard(name string) error
}

// Sources lists every Source of a store. The names of copies are unique across all sources.
type Sources []Source

// List describes all copies.
func (all Sources) List() (copies []*pdpb.KeptCopy) {
	for _, s := range all {
		copies = append(copies, s.List()...)
	}
	return copies
}

// Answer carries out an administrator's call.
func (all Sources) Answer(call *pdpb.KeptCall) *pdpb.AnswerKeptCallRequest {
	answer := &pdpb.AnswerKeptCallRequest{Id: call.Id}
	var err error
	switch request := call.Request.(type) {
	case *pdpb.KeptCall_Read:
		answer.Page, err = all.read(request.Read)
	case *pdpb.KeptCall_Discard:
		if s := all.holderOf(request.Discard.Name); s != nil { // if no source has the copy, the call is a retry
			err = s.Discard(request.Discard.Name)
		}
	default:
		err = errors.New("it does not know this call: upgrade it")
	}
	if err != nil {
		answer.Failure = strings.ToValidUTF8(err.Error(), "?")
	}
	return answer
}

func (all Sources) read(req *pdpb.ReadKeptCopyRequest) (page *pdpb.ReadKeptCopyResponse, err error) {
	s := all.holderOf(req.Name)
	if s == nil {
		return nil, fmt.Errorf("it keeps no copy %q: see miructl kept ls", req.Name)
	}
	err = s.Read(req.Name, func(views []engine.View) (err error) {
		page, err = readPage(views, req.From)
		return err
	})
	return page, err
}

// holderOf returns the source that lists a copy with this name, or nil. A source therefore never sees a name
// that a caller has made up.
func (all Sources) holderOf(name string) Source {
	for _, s := range all {
		if slices.ContainsFunc(s.List(), func(c *pdpb.KeptCopy) bool { return c.Name == name }) {
			return s
		}
	}
	return nil
}
