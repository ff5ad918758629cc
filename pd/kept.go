package pd

import (
	"context"
	"math/rand/v2"
	"slices"
	"sync"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/miruvor/miruvor/internal/ident"
	"github.com/miruvor/miruvor/pd/cluster"
	"github.com/miruvor/miruvor/proto/pdpb"
)

const (
	// Administrators can ask to read or discard a kept copy, and the driver relays these calls to the store.
	// maxKeptCalls limits how many such calls may be waiting at once, over all stores. Each answer can hold about 1
	// MiB of data.
	maxKeptCalls = 8
	// keptCallTimeout is how long the driver waits for a store's answer, after relaying a request to read or discard
	// a kept copy. The administrator's client may set an earlier deadline.
	keptCallTimeout = 30 * time.Second
)

// keptCalls relays an administrator's requests to read or discard a kept copy on a store (R65).
//
// The driver never dials a store. It sends the request on the heartbeat stream, and the store answers by calling
// AnswerKeptCall. If a request is lost, the driver does not resend it. The administrator's client retries, which is
// safe because both kinds of request are idempotent.
type keptCalls struct {
	mu      sync.Mutex
	waiting []*keptCall
}

type keptCall struct {
	store   uint64
	message *pdpb.KeptCall
	sent    bool
	answer  chan *pdpb.AnswerKeptCallRequest
}

// ReadKeptCopy implements pdpb.PlacementServer. It fetches one page of a kept copy.
func (a *admin) ReadKeptCopy(ctx context.Context, req *pdpb.ReadKeptCopyRequest) (*pdpb.ReadKeptCopyResponse, error) {
	answer, err := a.callStore(ctx, req.Store, &pdpb.KeptCall{Request: &pdpb.KeptCall_Read{Read: req}})
	return answer.GetPage(), err
}

// DiscardKeptCopy implements pdpb.PlacementServer. It tells a store to delete a kept copy.
func (a *admin) DiscardKeptCopy(ctx context.Context, req *pdpb.DiscardKeptCopyRequest) (*pdpb.DiscardKeptCopyResponse, error) {
	_, err := a.callStore(ctx, req.Store, &pdpb.KeptCall{Request: &pdpb.KeptCall_Discard{Discard: req}})
	return &pdpb.DiscardKeptCopyResponse{}, err
}

func (a *admin) callStore(ctx context.Context, store uint64, message *pdpb.KeptCall) (*pdpb.AnswerKeptCallRequest, error) {
	t, err := a.service.leading()
	if err != nil {
		return nil, err
	}
	t.withView(func(v *cluster.View) { err = v.CheckReachable(ident.StoreID(store), time.Now()) })
	if err != nil {
		return nil, status.Error(codes.FailedPrecondition, err.Error())
	}
	message.Id = rand.Uint64()
	call := &keptCall{store: store, message: message, answer: make(chan *pdpb.AnswerKeptCallRequest, 1)}
	if !t.keptCalls.add(call) {
		return nil, status.Errorf(codes.Unavailable, "%d calls for kept copies are under way: try again", maxKeptCalls)
	}
	defer t.keptCalls.remove(message.Id)
	t.instructions.notify()
	ctx, cancel := context.WithTimeout(ctx, keptCallTimeout)
	defer cancel()
	select {
	case answer := <-call.answer:
		if answer.Failure != "" {
			return nil, status.Errorf(codes.FailedPrecondition, "store %d: %s", store, answer.Failure)
		}
		return answer, nil
	case <-t.ctx.Done():
		return nil, a.service.server.notLeader()
	case <-ctx.Done():
		return nil, status.Errorf(codes.Unavailable, "store %d has not answered: see its log, and try again", store)
	}
}

// AnswerKeptCall implements pdpb.PDServer. The answer is dropped if the administrator is no longer waiting.
func (s *service) AnswerKeptCall(_ context.Context, req *pdpb.AnswerKeptCallRequest) (*pdpb.AnswerKeptCallResponse, error) {
	t, err := s.leading()
	if err != nil {
		return nil, err
	}
	if call := t.keptCalls.remove(req.Id); call != nil {
		call.answer <- req
	}
	return &pdpb.AnswerKeptCallResponse{}, nil
}

// add puts a call on the waiting list. It returns false if the list is full.
func (k *keptCalls) add(call *keptCall) bool {
	k.mu.Lock()
	defer k.mu.Unlock()
	if len(k.waiting) == maxKeptCalls {
		return false
	}
	k.waiting = append(k.waiting, call)
	return true
}

// remove takes the call with the given ID off the waiting list and returns it. The result is nil if no such call
// waits.
func (k *keptCalls) remove(id uint64) *keptCall {
	k.mu.Lock()
	defer k.mu.Unlock()
	for i, call := range k.waiting {
		if call.message.Id == id {
			k.waiting = slices.Delete(k.waiting, i, i+1)
			return call
		}
	}
	return nil
}

// takeUnsent returns the administrators' requests that have yet to be relayed to the given store, and marks them as
// sent.
func (k *keptCalls) takeUnsent(store uint64) (due []*pdpb.KeptCall) {
	k.mu.Lock()
	defer k.mu.Unlock()
	for _, call := range k.waiting {
		if call.store == store && !call.sent {
			call.sent = true
			due = append(due, call.message)
		}
	}
	return due
}
