// Package wire reads the commands and writes the replies of the Redis protocol, RESP2 and RESP3. It
// knows no command. A Reader or Writer belongs to one goroutine at a time.
//
// It must not import resp or resp/commands.
package wire
