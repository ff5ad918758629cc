package model

import (
	"fmt"
	"os"
	"regexp"
	"testing"
)

var defaultBounds = map[string]string{
	"recovery": "STORES=3 FIRST=7 TARGET=7 WRITES=1 ELECTIONS=0 LOSSES=2 POWER=0 SEALS=0 CANCELS=0 MOVES=0 DEPOSED=0 FORCED=0 JOURNALS=0 " +
		"ALWAYS=0 EARLY=0 STAGE=0 SWITCHES=0 DISKS=0 BLACKOUT=0",
	"split":       "WRITES=1 LOSSES=2 POWER=0 COPIES=0 SEALS=0 CANCELS=0",
	"commit":      "ATTEMPTS=1 FAILURES=1 RESTARTS=1 RIVALS=0",
	"copies":      "BOOTS=4 SYNCS=1",
	"clones":      "CHANGES=3",
	"directories": "BOOTS=4 WRITES=2",
	"durability":  "CHANGES=2",
	"kept":        "WRITES=3 ELECTIONS=2 RECOVERIES=2 SETTLING=0",
	"spread":      "WRITES=2 JOBS=1 RETRIES=1 DELAYS=1 POWER=0",
}

// Moves, as sets of stores.
const (
	moveOfOne   = "MOVES=1 STORES=2 FIRST=1 TARGET=2 "
	moveOfThree = "MOVES=1 STORES=4 FIRST=7 TARGET=14 "
	shrinkToOne = "MOVES=1 TARGET=4 "
)

// twoRecoveries lets a member fetch entries of a generation that it has never begun.
const twoRecoveries = "LOSSES=0 SEALS=2 JOURNALS=1 "

// Shards in the default mode.
const (
	settling       = "ALWAYS=1 STAGE=1 "
	oneRecovery    = settling + "LOSSES=0 SEALS=1 "
	blackout       = settling + "LOSSES=0 BLACKOUT=1 "
	shrinkToLeader = oneRecovery + "WRITES=0 MOVES=1 TARGET=1 "
	keptSettling   = "SETTLING=1 WRITES=2 ELECTIONS=1"
)

var smallSearches = []search{
	{spec: "recovery", bounds: "ELECTIONS=1 POWER=1"},
	{spec: "recovery", bounds: "LOSSES=0 SEALS=2 CANCELS=1"},
	{spec: "recovery", bounds: "LOSSES=0 SEALS=1 DEPOSED=1 FORCED=1"},
	{spec: "recovery", bounds: moveOfOne + "POWER=1"},
	{spec: "recovery", bounds: shrinkToOne + "LOSSES=0 SEALS=1"},
	{spec: "recovery", bounds: "POWER=1", progress: true},
	{spec: "recovery", bounds: twoRecoveries + "WRITES=2"},
	{spec: "recovery", bounds: twoRecoveries, progress: true},
	{spec: "recovery", bounds: "ALWAYS=1 POWER=1"},
	{spec: "recovery", bounds: settling + "POWER=1 EARLY=1"},
	{spec: "recovery", bounds: oneRecovery + "ELECTIONS=1 EARLY=1"},
	{spec: "recovery", bounds: oneRecovery + "DISKS=1"},
	{spec: "recovery", bounds: oneRecovery + "ALWAYS=0 WRITES=0 SWITCHES=2"},
	{spec: "recovery", bounds: "WRITES=0 SWITCHES=1 POWER=1"},
	{spec: "recovery", bounds: shrinkToLeader},
	{spec: "recovery", bounds: blackout + "EARLY=1", progress: true},
	{spec: "split", bounds: "POWER=1"},
	{spec: "split", bounds: "LOSSES=0 COPIES=1 SEALS=1 CANCELS=1"},
	{spec: "split", bounds: "WRITES=0 LOSSES=1 COPIES=2", progress: true},
	{spec: "commit", bounds: "FAILURES=2"},
	{spec: "commit", bounds: "ATTEMPTS=2 FAILURES=0 RESTARTS=0"},
	{spec: "commit", bounds: "RIVALS=1"},
	{spec: "commit", progress: true},
	{spec: "commit", bounds: "RIVALS=1 FAILURES=0 RESTARTS=0", progress: true},
	{spec: "copies"},
	{spec: "directories"},
	{spec: "clones"},
	{spec: "durability"},
	{spec: "kept"},
	{spec: "kept", bounds: keptSettling},
	{spec: "spread", bounds: "DELAYS=2"},
	{spec: "spread", bounds: "JOBS=2 RETRIES=0"},
	{spec: "spread", bounds: "DELAYS=0 POWER=1"},
	{spec: "spread", bounds: "WRITES=1 RETRIES=0 POWER=1", progress: true},
}

var largeSearches = []search{
	{spec: "recovery", bounds: "WRITES=2 ELECTIONS=1 POWER=1"},
	{spec: "recovery", bounds: "LOSSES=3 POWER=1"},
	{spec: "recovery", bounds: "SEALS=1 CANCELS=1 DEPOSED=1 LOSSES=1 FORCED=1"},
	{spec: "recovery", bounds: moveOfThree + "LOSSES=1 POWER=1"},
	{spec: "recovery", bounds: moveOfThree + "LOSSES=0 SEALS=1"},
	{spec: "recovery", bounds: moveOfOne + "POWER=1 CANCELS=1", progress: true},
	{spec: "recovery", bounds: oneRecovery + moveOfThree + "WRITES=0"},
	{spec: "split", bounds: "POWER=1 COPIES=1 CANCELS=1"},
	{spec: "split", bounds: "WRITES=0 POWER=1 COPIES=1", progress: true},
	{spec: "commit", bounds: "ATTEMPTS=2 RESTARTS=0"},
	{spec: "commit", bounds: "RIVALS=1 FAILURES=2"},
	{spec: "durability", bounds: "CHANGES=4"},
	{spec: "spread", bounds: "POWER=1"},
}

// counterexampleBounds has the bounds within which the lack of a rule shows, if the default ones are too small.
var counterexampleBounds = map[string]search{
	"R4_VOTES_OUTLIVE_IDS":   {bounds: "WRITES=2 ELECTIONS=1"},
	"R4_POWER_LOSS_RECORDED": {bounds: "POWER=1"},
	"R12B_READ_IN_ITS_TERM":  {bounds: "WRITES=2 ELECTIONS=1"},
	"R19_SEAL_STOPS":         {bounds: "SEALS=1 LOSSES=0"},
	"R19_SEAL_SYNCS":         {bounds: "POWER=1 SEALS=1 LOSSES=1"},
	"R19_CURRENT_ATTEMPT":    {bounds: "SEALS=2 CANCELS=1 LOSSES=0"},
	"R22_MAJORITY":           {bounds: "SEALS=1 LOSSES=0"},
	"R22_SAME_STORES":        {bounds: shrinkToOne + "SEALS=1 LOSSES=0"},
	"R22_SAME_VOTERS":        {bounds: shrinkToOne + "SEALS=1 LOSSES=0"},
	"R22_LEADER_SEALED":      {bounds: "WRITES=2"},
	"R22_NO_LATER_VOTE":      {bounds: "WRITES=2 ELECTIONS=1"},
	"R22_NO_LOST_VOTE":       {bounds: "WRITES=2 ELECTIONS=1 POWER=1"},
	"R23_COMPARE_AND_SWAP":   {bounds: "SEALS=1 LOSSES=0 DEPOSED=1"},
	"R23_FENCE":              {bounds: moveOfOne + "SEALS=1 LOSSES=0"},
	"R23_ENTER_FIRST":        {bounds: moveOfOne + "SEALS=1 LOSSES=0"},
	"R23_LEAVE_WHEN_SYNCED":  {bounds: moveOfOne + "POWER=1"},
	"R24_LOSS_REPORTED":      {bounds: "POWER=1"},
	"R24_FORCE_BY_MAJORITY":  {bounds: "SEALS=1 LOSSES=0 FORCED=1"},
	"R61_WAY_TO_BASE":        {bounds: twoRecoveries + "WRITES=2"},
	"R61_ACROSS_GENERATIONS": {bounds: twoRecoveries, progress: true},

	"R22_ANY_MAJORITY":       {bounds: blackout, progress: true},
	"R22_NOT_WHILE_OFF":      {bounds: oneRecovery + "STAGE=0 SWITCHES=1"},
	"R22_NOT_WHILE_ENDING":   {bounds: oneRecovery + "WRITES=0 SWITCHES=1"},
	"R22_FEW_UNACCOUNTED":    {bounds: oneRecovery},
	"R22_INTACT_DISKS":       {bounds: oneRecovery + "DISKS=1"},
	"R22_BASE_AFTER_LEAVING": {bounds: shrinkToLeader},
	"R93_MAJORITY_SYNCS":     {bounds: blackout},
	"R93_CHANGE_IS_SETTLED":  {bounds: shrinkToLeader},
	"R93_ONE_VOTER":          {bounds: shrinkToLeader},
	"R96_RELAX_WHEN_SETTLED": {bounds: oneRecovery + "WRITES=0 SWITCHES=1"},

	"R64_SETTLED_IS_TOLD":      {bounds: keptSettling},
	"R64_LEADER_RECORDS":       {bounds: keptSettling},
	"R64_SETTLING_IS_EXCUSED":  {bounds: keptSettling},
	"R64_SETTLING_IN_ANY_TERM": {bounds: keptSettling},

	"S11_READY_BEFORE_END":       {bounds: "CANCELS=1 LOSSES=0"},
	"S12_FENCE_BEFORE_VOID":      {bounds: "CANCELS=1 LOSSES=0"},
	"S14_SYNC_COVERS_END":        {bounds: "LOSSES=1 SEALS=1 POWER=1"},
	"S16_CHILD_IS_PROOF":         {bounds: "LOSSES=1 SEALS=1 POWER=1"},
	"S16_PROOF_OUTLIVES_POWER":   {bounds: "LOSSES=1 SEALS=1 POWER=1"},
	"S16_ENDED_NEEDS_PROOF":      {bounds: "WRITES=0", progress: true},
	"S17_COPY_ENDED_PARENT":      {bounds: "WRITES=0 LOSSES=0 COPIES=3", progress: true},
	"S17_PARENT_MUST_HAVE_ENDED": {bounds: "LOSSES=0 COPIES=1"},
	"S22_PARENT_DROPPED_LAST":    {bounds: "WRITES=0 LOSSES=0 COPIES=3", progress: true},

	"X9_ABANDONED_RESOLVED": {progress: true},
	"X10_OWN_ID":            {bounds: "ATTEMPTS=2 FAILURES=0 RESTARTS=0"},
	"X36_RANGE_COMPARED":    {bounds: "RIVALS=1 FAILURES=0 RESTARTS=0"},
	"X37_RANGE_LOCKED":      {bounds: "RIVALS=1 FAILURES=0 RESTARTS=0"},
	"X37_LOCK_IS_RELOADED":  {bounds: "RIVALS=1 RESTARTS=0"},

	"G6_SYNC_NEW":      {bounds: "RETRIES=0 DELAYS=0 POWER=1"},
	"G6_SYNC_OLD":      {bounds: "RETRIES=0 DELAYS=0 POWER=1"},
	"G6_NO_LOSS":       {bounds: "RETRIES=0 DELAYS=0 POWER=1"},
	"G7_DRIVER_ABORTS": {progress: true},
	"G8_ROUTER_OPENS":  {progress: true},
}

// redundantRules are covered by another rule within the model. docs/internals/model.md says why they stay.
var redundantRules = map[string]bool{"S14_SYNC_COVERS_END": true, "S16_CHILD_IS_PROOF": true}

func size(t *testing.T) string {
	t.Helper()
	size := os.Getenv("MODEL")
	if size != "small" && size != "large" {
		t.Skip("needs Spin: make model")
	}
	return size
}

func TestPromisesHold(t *testing.T) {
	searches, optimize := smallSearches, "-O0"
	if size(t) == "large" {
		searches, optimize = largeSearches, "-O2"
	}
	for _, s := range searches {
		t.Run(fmt.Sprintf("%s %s progress=%v", s.spec, s.bounds, s.progress), func(t *testing.T) {
			t.Parallel()
			o := s.run(t, optimize)
			t.Logf("%d states", o.states)
			if o.counterexample != "" {
				t.Error(o.counterexample)
			}
		})
	}
}

var ruleName = regexp.MustCompile(`(?m)^#define ([GRSX][0-9]+[A-Z]?_\w+) +\d+`)

func TestEachRuleIsNeeded(t *testing.T) {
	size(t)
	for spec := range defaultBounds {
		file := spec + ".pml"
		if spec == "recovery" {
			file = "recovery_steps.pml"
		}
		text, err := os.ReadFile(file)
		rules := ruleName.FindAllStringSubmatch(string(text), -1)
		if err != nil || len(rules) == 0 {
			t.Fatalf("no rules in %s: %v", file, err)
		}
		for _, rule := range rules {
			s := counterexampleBounds[rule[1]]
			s.spec, s.without = spec, rule[1]
			t.Run(s.without, func(t *testing.T) {
				t.Parallel()
				o := s.run(t, "-O0")
				t.Logf("%d states: %s", o.states, o.counterexample)
				if needed := o.counterexample != ""; needed == redundantRules[s.without] {
					t.Errorf("a counterexample was found: %v, want %v", needed, !needed)
				}
			})
		}
	}
}
