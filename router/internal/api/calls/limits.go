package calls

import "time"

// maxDeadlineMargin bounds how much earlier a request's deadline is than its client's deadline.
const maxDeadlineMargin = 50 * time.Millisecond

// freeValueBytes is the size up to which a value is not charged to a memory budget. It is far below budget.FreeBytes,
// because thousands of uncharged responses can wait on one stream.
const freeValueBytes = 2 << 10
