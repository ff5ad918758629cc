package calls

import "time"

// The router gives up on a request slightly before the client's deadline, so that the client still receives the
// error. maxDeadlineMargin is the upper limit for that margin.
const maxDeadlineMargin = 50 * time.Millisecond

// freeValueBytes is the size up to which a value in a response is not charged to any memory budget. It is lower than
// the usual threshold, budget.FreeBytes, because thousands of responses can pile up on one stream.
const freeValueBytes = 2 << 10

// surplusRetryMS is how long a client is told to wait if the port has no room for its connection.
const surplusRetryMS = 1000
