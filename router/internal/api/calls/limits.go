package calls

import "time"

// The router gives up on a request slightly before the client's deadline, so that the client still receives the
// error. maxDeadlineMargin is the upper limit for that margin.
const maxDeadlineMargin = 50 * time.Millisecond

// freeValueBytes exempts small values in responses from the memory budgets. The budgets' usual threshold,
// budget.FreeBytes, is too high for responses. Thousands of them can wait on one stream, so too much memory would go
// uncounted.
const freeValueBytes = 2 << 10
