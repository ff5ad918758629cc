// Command asynq tests the job queue library of that name against two Redis ports. It adds tasks through the first
// port, and processes them through both. It prints the name of each check that passes.
//
//	go run . PORT PORT
package main

import (
	"context"
	"errors"
	"fmt"
	"os"
	"strconv"
	"time"

	"github.com/hibiken/asynq"
)

func main() {
	first, second := asynq.RedisClientOpt{Addr: "127.0.0.1:" + os.Args[1]}, asynq.RedisClientOpt{Addr: "127.0.0.1:" + os.Args[2]}
	for name, router := range map[string]asynq.RedisClientOpt{"first": first, "second": second} {
		defer startWorker(name, router).Shutdown()
	}
	a := application{asynq.NewClient(first), asynq.NewInspector(second)}
	for _, check := range []func() string{a.results, a.delayed, a.retried, a.administration} {
		fmt.Println(check())
	}
}

func startWorker(name string, router asynq.RedisClientOpt) *asynq.Server {
	const often = 50 * time.Millisecond
	server := asynq.NewServer(router, asynq.Config{
		Concurrency: 2, TaskCheckInterval: often, DelayedTaskCheckInterval: often, Logger: strictLogger{},
		RetryDelayFunc: func(int, error, *asynq.Task) time.Duration { return often },
	})
	succeeds(server.Start(asynq.HandlerFunc(func(ctx context.Context, task *asynq.Task) error {
		var result string
		switch retries, _ := asynq.GetRetryCount(ctx); task.Type() {
		case "worker":
			result = name
		case "double":
			result = strconv.Itoa(2 * must(strconv.Atoi(string(task.Payload()))))
		case "clock":
			result = strconv.FormatInt(time.Now().Unix(), 10)
		case "flaky":
			if retries < 2 {
				return errors.New("not yet")
			}
			result = "at last"
		}
		_, err := task.ResultWriter().Write([]byte(result))
		return err
	})))
	return server
}

type application struct {
	client    *asynq.Client
	inspector *asynq.Inspector
}

func (a application) results() string {
	client := a.client
	task := asynq.NewTask("double", []byte("21"))
	info, err := client.Enqueue(task, asynq.TaskID("order-7"), asynq.Retention(time.Hour))
	succeeds(err)
	equal(string(a.await(info, asynq.TaskStateCompleted).Result), "42")
	_, err = client.Enqueue(task, asynq.TaskID("order-7"))
	equal(errors.Is(err, asynq.ErrTaskIDConflict), true)

	for worked := map[string]bool{}; len(worked) < 2; {
		var tasks []*asynq.TaskInfo
		for range 8 {
			tasks = append(tasks, a.enqueue("worker"))
		}
		for _, task := range tasks {
			worked[string(a.await(task, asynq.TaskStateCompleted).Result)] = true
		}
	}
	return "results"
}

func (a application) delayed() string {
	due := time.Now().Add(time.Second)
	task := a.await(a.enqueue("clock", asynq.ProcessAt(due)), asynq.TaskStateCompleted)
	equal(must(strconv.ParseInt(string(task.Result), 10, 64)) >= due.Unix(), true)
	return "delayed"
}

func (a application) retried() string {
	succeeding, failing := a.enqueue("flaky", asynq.MaxRetry(2)), a.enqueue("flaky", asynq.MaxRetry(1))
	equal(a.await(succeeding, asynq.TaskStateCompleted).Retried, 2)
	equal(a.await(failing, asynq.TaskStateArchived).LastErr, "not yet")
	return "retried"
}

func (a application) administration() string {
	succeeds(a.inspector.PauseQueue("default"))
	task := a.enqueue("worker", asynq.Unique(time.Hour))
	queue := must(a.inspector.GetQueueInfo("default"))
	equal(queue.Paused && queue.Pending == 1 && queue.Archived == 1 && queue.MemoryUsage > 0, true)
	equal(must(a.inspector.ListPendingTasks("default"))[0].ID, task.ID)
	succeeds(a.inspector.UnpauseQueue("default"))
	a.await(task, asynq.TaskStateCompleted)
	equal(len(must(a.inspector.Servers())), 2)
	equal(must(a.inspector.DeleteAllCompletedTasks("default")), queue.Completed+1)
	return "administration"
}

func (a application) enqueue(kind string, options ...asynq.Option) *asynq.TaskInfo {
	return must(a.client.Enqueue(asynq.NewTask(kind, nil), append(options, asynq.Retention(time.Hour))...))
}

func (a application) await(task *asynq.TaskInfo, state asynq.TaskState) *asynq.TaskInfo {
	for task.State != state {
		time.Sleep(20 * time.Millisecond)
		task = must(a.inspector.GetTaskInfo(task.Queue, task.ID))
	}
	return task
}

// strictLogger ends the program whenever asynq logs an error. Errors in asynq's background loops would otherwise go
// unnoticed.
type strictLogger struct{}

func (strictLogger) Debug(...any)      {}
func (strictLogger) Info(...any)       {}
func (strictLogger) Warn(...any)       {}
func (strictLogger) Error(args ...any) { panic(fmt.Sprint(args...)) }
func (strictLogger) Fatal(args ...any) { panic(fmt.Sprint(args...)) }

func succeeds(err error) {
	if err != nil {
		panic(err)
	}
}

func must[T any](value T, err error) T {
	succeeds(err)
	return value
}

func equal[T comparable](got, want T) {
	if got != want {
		panic(fmt.Sprintf("got %v, want %v", got, want))
	}
}
