package main

// A test calls rerun.Fatalf if its processes are too slow to start. CI then runs it again, but only if it appears in
// "repeatable", under its package.
//
// A test belongs here only if it runs real processes, and fails as soon as it sees wrong data. A test that checks its
// results only at the end does not belong here. A timeout would skip that check, so a successful rerun could hide
// wrong data.
var repeatable = map[string][]string{
	"github.com/miruvor/miruvor/tools/lab/e2e": {
		"TestEndToEndALoadSurvivesALeaderCrash",
		"TestEndToEndARouterDiesAndServesAgain",
		"TestEndToEndEachStoreInTurnLosesItsLog",
		"TestEndToEndEveryProcessDiesAndThePlacementDriverComesBackLast",
		"TestEndToEndEveryProcessDiesWithItsLogOnADisk",
		"TestEndToEndGoroutinesDoNotGrowWithShards",
		"TestEndToEndReadsAndWritesGoOnWithoutAPlacementDriver",
		"TestEndToEndReleasedDataStaysInDatabase0",
		"TestEndToEndStoredDataOpens",
		"TestTwoReleasesUpToTheRaise",
	},
	"github.com/miruvor/miruvor/tools/miruchaos/cli": {
		"TestEndToEndAStoreWithABadDiskHeals",
		"TestEndToEndEachElementOfAQueueComesOutOnce",
		"TestEndToEndFaultsOfStorageLoseNothing",
		"TestEndToEndHealthNamesBrokenLinksAndHungProcesses",
		"TestEndToEndHistoriesUnderFaultsAreLinearizable",
		"TestEndToEndPipelinesKeepTheirOrder",
		"TestEndToEndSplitsBesideFaultsLoseNothing",
		"TestEndToEndTheBankKeepsItsSum",
	},
}
