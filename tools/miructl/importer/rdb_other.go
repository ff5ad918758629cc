//go:build !linux

package importer

import "syscall"

// endWithParent returns nil, because only Linux can kill a child process when the parent dies.
func endWithParent() *syscall.SysProcAttr { return nil }
