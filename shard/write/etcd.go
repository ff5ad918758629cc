package write

import (
	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/shard/command"
)

// Etcd returns the request that runs an encoded command on the etcd with the given head. The encoded outcome arrives in
// the field Text of a kvpb.GenericResult.
//
// addedBytes estimates what the command's puts and grants store. With zero, it passes a full quota and a full disk, as
// a deletion does. The number is not part of the log entry.
func Etcd(head, encoded []byte, addedBytes int) *kvpb.Request {
	w := Write{Op: command.Etcd, Key: head, Value: encoded, Number: int64(addedBytes)}
	return w.Request()
}

// checkNested is Check for a write in a batch or a transaction.
func (w *Write) checkNested() *kvpb.ErrorDetail {
	if w.Op == command.Etcd {
		return Refusal(command.ErrNestedEtcd)
	}
	return w.Check()
}
