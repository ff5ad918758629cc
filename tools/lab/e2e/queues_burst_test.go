package e2e

import (
	"errors"
	"fmt"
	"os"
	"strings"
	"testing"
	"time"

	"github.com/miruvor/miruvor/tools/internal/bullmq"
)

// largeJobs is how many jobs of a burst have 1 MB, and fail once. They come first. The others have 1 KB, and are delayed.
const largeJobs = 3

// burstWorkers overlap their waits for commits, of which a job of rq has several in turn.
const burstWorkers = 4

// With the argument "add", each program adds a burst of jobs. They are all due when it is started with "work". Its
// environment has:
//
//	PORT         the router's port on 127.0.0.1
//	JOBS, LARGE  the number of all jobs, and largeJobs
//	LEDGER       a file to which it appends "failed N" and "ran N"
//
// E2E_BURSTS sets the number of delayed jobs, and adds Laravel and Sidekiq.
func TestEndToEndLargeJobsAndABurstSurviveALeader(t *testing.T) {
	t.Parallel()
	programs := map[string]func(*testing.T) []string{
		"rq":     func(t *testing.T) []string { return []string{pythonWith(t, "rq"), "burst_rq.py"} },
		"celery": func(t *testing.T) []string { return []string{pythonWith(t, "celery"), "burst_celery.py"} },
		"bullmq": func(t *testing.T) []string {
			tool(t, "npm")
			installed, err := bullmq.Install(t.Context(), t.TempDir())
			checkInstalled(t, err)
			return []string{"node", installed.Burst()}
		},
	}
	delayed := 500
	if os.Getenv("E2E_BURSTS") != "" {
		delayed = positiveVariable(t, "E2E_BURSTS")
		programs["laravel"] = func(*testing.T) []string { return []string{"php", "burst_laravel.php"} }
		programs["sidekiq"] = func(*testing.T) []string { return []string{"ruby", "burst_sidekiq.rb"} }
	}
	for name, program := range programs {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			runBurst(t, largeJobs+delayed, program(t))
		})
	}
}

func runBurst(t *testing.T, jobs int, program []string) {
	c := startCluster(t, 3, 1)
	router := c.startRouterInNamespace("burst")
	a := &application{t: t, dir: t.TempDir()}
	a.env = append(os.Environ(), "PORT="+strings.TrimPrefix(router.redis, "127.0.0.1:"), "LEDGER="+a.ledgerFile(),
		fmt.Sprint("JOBS=", jobs), fmt.Sprint("LARGE=", largeJobs), "SENTINELS=")
	err := errors.Join(os.CopyFS(a.dir, os.DirFS("testdata/queues")), os.WriteFile(a.ledgerFile(), nil, 0o600),
		os.CopyFS(a.dir+"/laravel", os.DirFS("testdata/applications/laravel")))
	if err != nil {
		t.Fatal(err)
	}
	if out, err := a.command(append(program, "add")...).CombinedOutput(); err != nil {
		t.Fatalf("adding the jobs: %v\n%.2000s", err, out)
	}

	leader := c.awaitLeaderOf("any")
	for range burstWorkers {
		a.supervise(append(program, "work")...)
	}
	a.awaitRuns(1)
	leader.kill()
	t.Logf("the leader was killed after %d of %d jobs", len(a.jobs("ran")), jobs)
	a.awaitRuns(jobs / 2)
	leader.start()
	a.awaitRuns(jobs)
	if failed := a.jobs("failed"); len(failed) != largeJobs {
		t.Errorf("the jobs %v have failed, want the first %d", failed, largeJobs)
	}
	t.Logf("%d workers quit and were started again", len(a.jobs("quit")))
	c.awaitHealthy()
}

// awaitRuns waits until a number of different jobs have run, for as long as that number grows.
func (a *application) awaitRuns(want int) {
	a.t.Helper()
	ran, grew := 0, time.Now()
	// Parsing a long ledger takes milliseconds.
	for range time.Tick(10*time.Millisecond + time.Duration(want)*50*time.Microsecond) {
		switch now := len(a.jobs("ran")); {
		case now >= want:
			return
		case now > ran:
			ran, grew = now, time.Now()
		case time.Since(grew) > 3*time.Minute:
			a.t.Fatalf("jobs are lost or stuck: %d of %d have run", ran, want)
		}
	}
}
