//go:build !linux

package importer

import "syscall"

// endWithParent is nil, because only Linux can end a child with its parent.
func endWithParent() *syscall.SysProcAttr { return nil }
