package calls

import "time"

// maxDeadlineMargin is the most by which a request ends before its client's deadline.
const maxDeadlineMargin = 50 * time.Millisecond

// freeValueBytes is the size up to which a value is not charged to a budget. One stream can have thousands of
// responses waiting, so this is far below budget.FreeBytes.
const freeValueBytes = 2 << 10
