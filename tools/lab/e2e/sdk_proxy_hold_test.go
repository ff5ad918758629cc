package e2e

import (
	"errors"

	"google.golang.org/protobuf/proto"

	"github.com/miruvor/miruvor/proto/kvpb"
)

// heldAnswers delays the answers to the gets of one key, and to the scans that have it as their prefix. The router
// serves these reads at once, and all other answers pass.
type heldAnswers struct {
	key      string
	struck   bool // an answer waits; guarded by faultyRouters.mu
	released chan struct{}
}

func (h *heldAnswers) has(key []byte) bool { return h != nil && h.key == string(key) }

func (p *faultyRouters) hold(key string) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.held = &heldAnswers{key: key, released: make(chan struct{})}
}

// release sends the held answers on. It fails while there is none.
func (p *faultyRouters) release() error {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.held == nil || !p.held.struck {
		return errors.New("the client has made no such read")
	}
	close(p.held.released)
	p.held = nil
	return nil
}

// sendAfter returns a function for proxiedCall.onReply, which takes a reply out of its message until the release.
func (c *proxiedCall) sendAfter(held *heldAnswers) func(*kvpb.Response) bool {
	return func(reply *kvpb.Response) bool {
		held.struck = true
		go func() {
			if c.awaitRelease(held) {
				_ = c.send(&kvpb.Responses{Responses: []*kvpb.Response{reply}}) // the next read fails too
			}
		}()
		return false
	}
}

// holdBack waits for the release if the message is a page of a held scan.
func (c *proxiedCall) holdBack(m proto.Message) {
	if _, isPage := m.(*kvpb.ScanResponse); !isPage {
		return
	}
	c.mu.Lock()
	held := c.held
	isHeld := c.scan != nil && held.has(c.scan.Prefix)
	if isHeld {
		held.struck = true
	}
	c.mu.Unlock()
	if isHeld {
		c.awaitRelease(held)
	}
}

// awaitRelease returns false if the call ends first.
func (c *proxiedCall) awaitRelease(held *heldAnswers) bool {
	select {
	case <-held.released:
		return true
	case <-c.client.Context().Done():
		return false
	}
}
