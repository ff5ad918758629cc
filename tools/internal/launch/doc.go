// Package launch holds what every program that starts a cluster of Miruvor needs: the playground,
// miruchaos, miruload and the end-to-end tests.
//
//	to change                                       edit
//	a daemon's command line and ports; a topology   plan.go
//	how a start is awaited                          await.go
//	the format of the playground's ready file       readyfile.go
//
// Each caller owns its processes (package proc) and starts them itself, because each does something else in between:
// it mounts disks, opens a shell over ssh, or sets a password. The package imports no service.
package launch
