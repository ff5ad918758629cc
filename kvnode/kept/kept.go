// Package kept lets an administrator list, read and discard a store's kept copies (R65). A kept copy is old data that
// is not deleted, because it may hold writes that the cluster lacks. It comes from a former replica, or from the data
// directory of a replaced store. Package "coverage" decides which data must be kept.
//
// This package has no state. Each Source owns its copies, and page.go exports their keys in the format of a backup.
package kept

import (
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/miruvor/miruvor/proto/pdpb"
	"github.com/miruvor/miruvor/shard/engine"
)

// Source manages one kind of kept copy, for example the data of former replicas.
//
// Calls of Read and Discard run one at a time. List may run concurrently with them.
type Source interface {
	// List describes each copy that this Source keeps. It must not wait for the disk, because it is called for each
	// heartbeat.
	List() []*pdpb.KeptCopy
	// Read lets the callback read the named copy. The callback gets one view for each engine space of the copy. If
	// several views have the same key, the value in the first view counts. When an administrator exports a copy, Read
	// is called once for each page of keys.
	Read(name string, read func([]engine.View) error) error
	// Discard permanently deletes the named copy.
	Discard(name string) error
}

// Nested is a view of a kept replica inside a kept directory. It holds another history than the directory's replicas,
// and a backup has only one value for a key. So pages count the values that they hide of it, and it can be read alone
// as "DIRECTORY/Name".
type Nested struct {
	engine.View
	Name string
}

// Sources gives access to all of a store's kept copies. No two copies have the same name, even in different sources.
type Sources []Source

// List describes the kept copies of all sources.
func (all Sources) List() (copies []*pdpb.KeptCopy) {
	for _, s := range all {
		copies = append(copies, s.List()...)
	}
	return copies
}

// Answer carries out an administrator's request to read or discard a kept copy.
func (all Sources) Answer(call *pdpb.KeptCall) *pdpb.AnswerKeptCallRequest {
	answer := &pdpb.AnswerKeptCallRequest{Id: call.Id}
	var err error
	switch request := call.Request.(type) {
	case *pdpb.KeptCall_Read:
		answer.Page, err = all.read(request.Read)
	case *pdpb.KeptCall_Discard:
		// A missing copy is not an error, because an earlier attempt of this call may have discarded it.
		if s := all.holderOf(request.Discard.Name); s != nil {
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
	name, nested, alone := strings.Cut(req.Name, "/")
	s := all.holderOf(name)
	if s == nil {
		return nil, fmt.Errorf("it keeps no copy %q: see miructl kept ls", req.Name)
	}
	err = s.Read(name, func(views []engine.View) (err error) {
		if alone {
			i := slices.IndexFunc(views, func(v engine.View) bool {
				n, ok := v.(Nested)
				return ok && n.Name == nested
			})
			if i < 0 {
				return fmt.Errorf("%s contains no kept replica %q: a backup of %[1]s names those that it leaves out", name, nested)
			}
			views = views[i : i+1]
		}
		page, err = readPage(views, req.From)
		return err
	})
	return page, err
}

// holderOf returns the Source that keeps the named copy, or nil if there is no such copy. Always validate a name from a
// request in this way before calling Source.Read or Source.Discard.
func (all Sources) holderOf(name string) Source {
	for _, s := range all {
		if slices.ContainsFunc(s.List(), func(c *pdpb.KeptCopy) bool { return c.Name == name }) {
			return s
		}
	}
	return nil
}
