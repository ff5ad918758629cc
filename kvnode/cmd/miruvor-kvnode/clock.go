//go:build !skewclock

package main

import "github.com/spf13/pflag"

// clockFlags adds nothing: only builds for chaos tests can shift the clock.
func (*options) clockFlags(*pflag.FlagSet) {}
