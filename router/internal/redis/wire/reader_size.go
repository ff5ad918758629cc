package wire

import (
	"strings"

	"github.com/miruvor/miruvor/internal/redislimit"
	"github.com/miruvor/miruvor/shard/collection"
)

// ErrValueTooLarge is the reply to a command with a string that is too long to be written whole.
var ErrValueTooLarge = redislimit.Value.Errorf("ERR the value has more than %d bytes, the limit for a string that is written whole: "+
	"write it in parts with APPEND or SETRANGE, or divide it among several keys", collection.MaxLongString)

// checkArg returns the error reply if the command may not have a further argument of n bytes, and otherwise nil.
func (r *Reader) checkArg(n int) error {
	if n > LongArgBytes && r.refusal == nil && (r.takesLongStrings() || r.Restores()) {
		r.longBytes += n
		if n > collection.MaxLongString && !r.Restores() {
			return ErrValueTooLarge
		}
	}
	if r.refusal != nil {
		return nil
	}
	return r.checkSize(n)
}

// checkSize returns the error reply if the command may not grow by n bytes, and otherwise nil.
func (r *Reader) checkSize(n int) error {
	if r.size+n <= r.Limit {
		return nil
	}
	remedy := "send less at once, or give the router 2 GiB"
	switch {
	case r.Restores():
		remedy = "use miructl import redis"
	case r.size+n-r.longBytes > r.Limit:
		return r.OverLimit
	}
	if limit := MaxLargeBytes(r.budget.Max); r.size+n > limit {
		return redislimit.Request.Errorf("ERR the command has more than %d bytes, the maximum with this router's --memory: %s", limit, remedy)
	}
	return nil
}

// privilegedName returns the name of the command that is being read, if the connection may exceed its Limit at all.
func (r *Reader) privilegedName() string {
	if r.Limit != MaxCommandBytes || len(r.args) == 0 {
		return ""
	}
	return Lower(r.args[0])
}

func (r *Reader) takesLongStrings() bool {
	switch r.privilegedName() {
	case "set", "setnx", "setex", "psetex", "getset", "mset", "msetnx", "msetex", "append", "setrange", "delex", "delifeq",
		"eval", "evalsha", "eval_ro", "evalsha_ro", "fcall", "fcall_ro":
		return true
	}
	return false
}

// Restores reports whether the command that is being read is a RESTORE.
func (r *Reader) Restores() bool { return strings.HasPrefix(r.privilegedName(), "restore") }

// HasLongString reports whether the reader is within a command that has a long string.
func (r *Reader) HasLongString() bool { return r.longBytes > 0 && r.refusal == nil }

// AtLongString reports whether the argument whose header has just been read is a long string.
func (r *Reader) AtLongString() bool { return r.HasLongString() && r.bulk-len("\r\n") > LongArgBytes }

// BeforeFirstLongString reports whether the reader has stopped at the header of its command's first long string.
func (r *Reader) BeforeFirstLongString() bool {
	return r.Announced > 0 && r.AtLongString() && r.longBytes == r.bulk-len("\r\n")
}
