package importer

import "syscall"

// endWithParent keeps a kill -9 of miructl from leaving a server that holds the whole file in memory.
func endWithParent() *syscall.SysProcAttr { return &syscall.SysProcAttr{Pdeathsig: syscall.SIGKILL} }
