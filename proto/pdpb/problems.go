package pdpb

import "slices"

// The kinds of StoreProblem. docs/operations/monitoring.md explains each.
const (
	ProblemLogFull       = "log_full"
	ProblemLogMissing    = "log_missing"
	ProblemLogError      = "log_error"
	ProblemLogSpaceLow   = "log_space_low"
	ProblemDiskLow       = "disk_low"
	ProblemDiskHung      = "disk_hung"
	ProblemDiskSlow      = "disk_slow"
	ProblemDataMissing   = "data_missing"
	ProblemDataDamaged   = "data_damaged"
	ProblemSummaryError  = "summary_error"
	ProblemNoCompactions = "no_compactions"
	ProblemWritesSlow    = "writes_slow"
	ProblemWritesStalled = "writes_stalled"
	ProblemClockSkew     = "clock_skew"
	ProblemLinkSlow      = "link_slow"
	ProblemGarbageStuck  = "garbage_stuck"
	ProblemExpiryBehind  = "expiry_behind"
	ProblemConflict      = "conflict"
	ProblemFailed        = "failed"
)

// ProblemKinds lists the kinds of StoreProblem that stores of this release report.
func ProblemKinds() []string {
	return []string{
		ProblemLogFull, ProblemLogMissing, ProblemLogError, ProblemLogSpaceLow, ProblemDiskHung, ProblemDiskSlow,
		ProblemDiskLow, ProblemDataMissing, ProblemDataDamaged, ProblemSummaryError, ProblemNoCompactions,
		ProblemWritesSlow, ProblemWritesStalled, ProblemClockSkew, ProblemLinkSlow, ProblemGarbageStuck, ProblemExpiryBehind,
		ProblemConflict, ProblemFailed,
	}
}

// HasProblem reports whether the store has a problem of one of the kinds.
func (s *StoreStats) HasProblem(kinds ...string) bool {
	return slices.ContainsFunc(s.GetProblems(), func(p *StoreProblem) bool { return slices.Contains(kinds, p.Kind) })
}
