package etcd

import "time"

// WithShortGrace shortens the waits for silent members.
func (c Config) WithShortGrace() Config {
	c.grace = 200 * time.Millisecond
	return c
}
