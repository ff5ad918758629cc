package main

// repeatable lists the tests that may run again after rerun.Fatalf, by package.
//
// A test belongs here only if it runs real processes and reports wrong data immediately. A test that collects results
// and judges them at its end does not belong here, because a timeout would skip the verdict.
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
