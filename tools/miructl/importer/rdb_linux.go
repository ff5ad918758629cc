package importer

import "syscall"

// endWithParent returns attributes that make the kernel kill the child when miructl dies. Otherwise a kill -9 of
// miructl would leave a redis-server that holds the whole file in memory.
func endWithParent() *syscall.SysProcAttr { return &syscall.SysProcAttr{Pdeathsig: syscall.SIGKILL} }
