// Package report writes the diagnostic archive of `miructl cluster report`.
//
// The archive is meant to be shared with outsiders, so it must hold no secret, key or value. Everything that a server
// sends is therefore parsed, and filtered through allowlists. Text that a later release adds stays hidden until it is
// added to those lists. Logs, hot keys, clients, users and command lines are never requested.
//
// The cluster may be broken, so the report continues if an item cannot be collected. The summary lists each such
// failure.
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
