package readahead

import "github.com/miruvor/miruvor/proto/kvpb"

// Allowance decides when a job may read the pages around a key that it lacks. The zero value is for a new job.
//
// Nothing says in advance whether the job will use the neighbours of its keys. So it earns its pages first. Each wait
// for a key earns about what that wait has cost, and so does each wait that a page has saved. Pages that turn out
// useless then cost about as much as the job's own reads, however many keys and shards the cluster has.
//
// The unit is the cost of scanning one small record.
type Allowance struct{ records int }

// NoteMiss records that the job has waited for a key, or would have without a page.
func (a *Allowance) NoteMiss() { a.records += recordsPerMiss }

// NotePage records a scan that has asked so many shards.
func (a *Allowance) NotePage(page *kvpb.ScanPageResponse, shards int) {
	a.records -= max(len(page.GetRecords()), page.SizeVT()/(maxPageBytes/maxPageRecords)) + shards*recordsPerRead
}

// Covers reports whether a job that has used so many keys may scan a full page in each direction, from so many shards.
func (a *Allowance) Covers(usedKeys, shards int) bool {
	return a.records+usedKeys*recordsPerRead >= 2*(maxPageRecords+shards*recordsPerRead)
}
