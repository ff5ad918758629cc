//go:build !linux

package client

func clockIsUnsynchronized() bool { return false }
