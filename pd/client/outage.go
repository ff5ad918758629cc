package client

import (
	"errors"
	"fmt"
	"slices"
	"strings"
)

// outage limits the logging for a call or stream that keeps failing. It logs one line for each new cause, and one
// line when the outage is over.
type outage struct {
	client *Client
	what   string
	// causes lists the errors that were already logged in this outage.
	causes []string
}

func (c *Client) outage(what string) *outage { return &outage{client: c, what: what} }

func (o *outage) recordFailure(err error) {
	if err == nil {
		err = errors.New("the placement driver ended the stream")
	}
	o.client.setOutage(o.what, err)
	cause := err.Error()
	limit := maxCauses
	if failed, ok := errors.AsType[roundFailed](err); ok && failed.foreign {
		// A driver of another cluster has answered. Raise the limit on logged errors, so that this important error
		// gets logged. Ordinary connection errors may already have used up the limit for this outage.
		limit *= 2
	}
	if len(o.causes) >= limit || slices.Contains(o.causes, cause) {
		return
	}
	o.causes = append(o.causes, cause)
	o.client.options.Log.Warn("placement driver unreachable, retrying", "activity", o.what, "cause", err)
}

func (o *outage) recordSuccess() {
	o.client.setOutage(o.what, nil)
	if len(o.causes) == 0 {
		return
	}
	o.causes = nil
	o.client.wakeOthers()
	o.client.options.Log.Info("placement driver reached again", "activity", o.what)
}

// wakeOthers ends the backoff of all calls and streams, because one of them has reached the leader.
func (c *Client) wakeOthers() {
	c.mu.Lock()
	defer c.mu.Unlock()
	close(c.reached)
	c.reached = make(chan struct{})
}

// nextReached returns a channel that is closed when any call or stream next reaches a driver after an outage.
func (c *Client) nextReached() <-chan struct{} {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.reached
}

// forget is called when a call or stream ends. It clears the last error, so that Client.Trouble no longer reports it.
func (o *outage) forget() { o.client.setOutage(o.what, nil) }

func (c *Client) setOutage(what string, err error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if err == nil {
		delete(c.outages, what)
		return
	}
	c.outages[what] = err
}

// Trouble returns why the running calls and streams cannot reach the placement driver, or nil.
func (c *Client) Trouble() error {
	c.mu.Lock()
	defer c.mu.Unlock()
	if len(c.outages) == 0 {
		return nil
	}
	var lines []string
	for what, err := range c.outages {
		lines = append(lines, fmt.Sprintf("%s: %v", what, err))
	}
	slices.Sort(lines)
	return errors.New("placement driver unreachable: " + strings.Join(lines, "; "))
}
