package client

import (
	"errors"
	"fmt"
	"slices"
	"strings"
)

// outage turns the failures of one activity into few log lines: one for each
// new cause, one when it is over.
type outage struct {
	client *Client
	what   string
	// causes already logged in this outage.
	causes []string
}

func (c *Client) outage(what string) *outage { return &outage{client: c, what: what} }

// recordFailure records why the last round failed.
func (o *outage) recordFailure(err error) {
	if err == nil {
		err = errors.New("the placement driver ended the stream")
	}
	o.client.setOutage(o.what, err)
	cause := err.Error()
	limit := maxCauses
	if failed, ok := errors.AsType[roundFailed](err); ok && failed.foreign {
		limit *= 2 // Log a driver of another cluster even if the errors during that driver's restart have used up the limit.
	}
	if len(o.causes) >= limit || slices.Contains(o.causes, cause) {
		return
	}
	o.causes = append(o.causes, cause)
	o.client.options.Log.Warn("placement driver unreachable, retrying", "activity", o.what, "cause", err)
}

// recordSuccess ends the outage.
func (o *outage) recordSuccess() {
	o.client.setOutage(o.what, nil)
	if len(o.causes) == 0 {
		return
	}
	o.causes = nil
	o.client.wakeOthers()
	o.client.options.Log.Info("placement driver reached again", "activity", o.what)
}

// wakeOthers ends the backoff of all activities once one has reached the leader.
func (c *Client) wakeOthers() {
	c.mu.Lock()
	defer c.mu.Unlock()
	close(c.reached)
	c.reached = make(chan struct{})
}

// nextReached is closed when the next outage of any activity is over.
func (c *Client) nextReached() <-chan struct{} {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.reached
}

// forget drops the activity: it has ended.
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

// Trouble returns why running activities cannot reach the placement driver, or nil.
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
