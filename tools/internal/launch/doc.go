// Package launch holds what every program that starts a cluster of Miruvor needs: the playground,
// miruchaos, miruload and the end-to-end tests.
//
//	to change                                        edit
//	the command line of a daemon; its free ports     daemons.go
//	how a start is awaited                           await.go
//	the format of the playground's ready file        readyfile.go
//
// The package has no state. Each caller owns its processes (package proc) and starts them itself,
// because each does something else in between: it mounts disks, opens a shell over ssh, or sets a
// password. It imports no service.
package launch
