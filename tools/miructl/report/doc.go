// Package report writes the archive of miructl cluster report.
//
// The archive is meant for strangers, so it must hold no secret, key or value. Everything that a server sends is
// therefore parsed, and only what is on a list of allowed things is written. What a later change adds is hidden
// until it is listed. Logs, hot keys, clients, users and command lines are never requested.
//
// The cluster may be broken, so no failure to collect something ends the report. It becomes a line of the summary.
//
//	to change                                    edit
//	the steps; the limits                        report.go; config.go
//	what the placement driver is asked           cluster.go
//	how processes are found; how they are read   processes.go; sources.go
//	the allowed fields of responses              allow_fields.go
//	the allowed words of messages                allow_words.go
//	the allowed parts of metrics and profiles    allow_pages.go
//	the allowed flags                            internal/process/daemon/public_flags.go
//	the summary; its causes                      summary.go; causes.go
package report
