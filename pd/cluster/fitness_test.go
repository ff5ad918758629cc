package cluster

import "testing"

// SurveyWithProblem is that of a cluster in which store 1 leads shard 1, and store 3 reports a problem.
func SurveyWithProblem(t *testing.T, kind string) *Survey {
	w := formed(t)
	w.reportStats(3, withProblem(kind))
	survey := w.Survey(w.now)
	survey.Shards[0].Peer(3).CaughtUp = true
	return survey
}
