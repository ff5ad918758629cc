package importer

import "syscall"

// endWithParent returns attributes that make the kernel kill a child process when miructl dies. The child is a
// redis-server that loads an RDB file for an import. It would otherwise survive a kill -9 of miructl, with the whole
// file in memory.
func endWithParent() *syscall.SysProcAttr { return &syscall.SysProcAttr{Pdeathsig: syscall.SIGKILL} }
