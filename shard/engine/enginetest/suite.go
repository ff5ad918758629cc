package enginetest

import (
	"testing"

	"github.com/miruvor/miruvor/shard/engine"
)

// Opener opens the same storage again and again. The storage is empty at first.
type Opener interface {
	// Open opens the storage. The caller must have closed the engine that the previous call returned.
	Open() (engine.Engine, error)
	// MaxSpaces returns how many spaces the engine allows in addition to engine.Local. It must be at least 8.
	MaxSpaces() int
}

// Run runs the suite. It calls the given function to get fresh, empty storage for each test.
func Run(t *testing.T, empty func(t *testing.T) Opener) {
	stories := []struct {
		name string
		tell func(t *testing.T, s *store)
	}{
		{"a new engine has only the local space", newEngine},
		{"serials never return", serialsNeverReturn},
		{"there is a limit to spaces", spaceLimit},
		{"spaces do not see each other", spacesApart},
		{"an unknown space is refused", unknownSpace},
		{"a batch keeps its order", batchOrder},
		{"a batch counts and copies", batchCounts},
		{"a batch can be used again", batchAgain},
		{"a batch that names a dropped space is refused whole", droppedSpaceRefused},
		{"a batch that names an unknown space is refused whole", unknownSpaceRefused},
		{"a commit shows at once in all spaces", commitAtomic},
		{"a synced commit is visible", commitSynced},
		{"empty and large values keep", extremes},
		{"an answer of Get belongs to the caller", getCopies},
		{"GetMany answers as Get does", getMany},
		{"GetMany never goes back in time", getManyNeverGoesBack},
		{"a view outlives the drop of its space", viewOutlivesDrop},
		{"an iterator keeps its moment", iteratorMoment},
		{"an iterator holds its view", iteratorHolds},
		{"an iterator starts nowhere", iteratorNowhere},
		{"an iterator stays within its bounds", iteratorBounds},
		{"an iterator walks as the model does", iteratorModel},
		{"an iterator reports its progress, and can be stopped", iteratorProgress},
		{"an export is one moment of the whole space", exportMoment},
		{"a snapshot keeps its moment", fixedViewMoment},
		{"hidden writes appear at once", hiddenWrites},
		{"no reader sees a part of hidden writes", hiddenUnderReaders},
		{"an import makes a space at once", importWhole},
		{"an import takes sorted keys only", importSorted},
		{"an import that is given up leaves nothing", importAborted},
		{"an import copies an export", importCopies},
		{"what was committed is there after reopening", reopenKeeps},
		{"the journal is there after reopening", journalKeeps},
		{"any history answers as the model does", historyModel},
		{"close waits for the last holder", closeHeld},
		{"a closed engine says so", closedSays},
		{"many goroutines agree", concurrency},
		{"spaces are dropped under their writers", droppedUnderWriters},
	}
	for _, story := range stories {
		t.Run(story.name, func(t *testing.T) {
			s := &store{opener: empty(t)}
			s.open(t)
			t.Cleanup(func() { s.close(t) })
			story.tell(t, s)
		})
	}
}
