package eval_test

import (
	"fmt"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/miruvor/miruvor/internal/testutil/waittest"
	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/router/internal/redis/resp/resptest"
)

// incrementArgs declares one key, and uses the one in its argument too.
const incrementArgs = "if(ARGV[1])then--[[]]redis.call('incr',ARGV[1])end--[[]]return(redis.call('incr',KEYS[1]))"

func TestAScriptThatMayLeaveItsTagKeepsItsPlaceInAPipeline(t *testing.T) {
	waittest.InVirtualTime(t, func(t *testing.T) {
		c := resptest.Dial(t, resptest.Intercept(resptest.NewStore(), func(r *kvpb.Request) *kvpb.Response {
			if string(r.GetGet().GetKey()) == "slow" {
				time.Sleep(20 * time.Millisecond) // lets concurrent requests overtake this one
			}
			return nil
		}), nil)
		for i := range 2 { // it has never run, and then it is known to leave
			resptest.Exchange(t, c, "set b 10; eval "+incrementArgs+" 1 slow b; get b", fmt.Sprintf("+OK :%d 11", i+1))
		}
		resptest.Exchange(t, c, "eval "+incrementArgs+" 1 slow b; eval "+incrementArgs+" 1 b; rename b c; get c", ":3 :13 +OK 13")
	})
}

func TestAScriptThatLeavesItsTagUnexpectedlyIsNeverOutOfOrder(t *testing.T) {
	waittest.InVirtualTime(t, func(t *testing.T) {
		const call = "eval " + incrementArgs + " 1 "
		for pipeline, want := range map[string]string{
			call + "slow b; set b 10":                     "-TRYAGAIN +OK",
			call + "slow b; multi; incr c; incr b; exec":  "-TRYAGAIN +OK +QUEUED +QUEUED *2 :1 :1",
			call + "slow b; " + call + "c b":              "-TRYAGAIN :1",
			call + "slow b; " + call + "slow b; set c 10": ":1 :2 +OK",
		} {
			var writes atomic.Int64
			overtaken := make(chan struct{})
			c := resptest.Dial(t, resptest.Intercept(resptest.NewStore(), func(r *kvpb.Request) *kvpb.Response {
				if string(r.GetGet().GetKey()) == "slow" {
					<-overtaken
				} else if r.GetGet() == nil && writes.Add(1) == 2 { // the first of the pipeline
					close(overtaken)
				}
				return nil
			}), resptest.Concurrent)
			resptest.Exchange(t, c, call+"a", ":1") // so far it keeps to its tag
			resptest.Exchange(t, c, pipeline, want)
			resptest.Exchange(t, c, "del slow", fmt.Sprint(":", 1-strings.Count(want, "TRYAGAIN")))
			resptest.Exchange(t, c, call+"slow b; set b 20; get b", ":1 +OK 20")
		}
	})
}

// The store answers no commit of a call but the first, until all the others have sent theirs.
func TestScriptsThatKeepToTheirTagsRunConcurrently(t *testing.T) {
	waittest.InVirtualTime(t, func(t *testing.T) {
		const calls = 10
		var commits sync.WaitGroup
		commits.Add(calls)
		c := resptest.Dial(t, resptest.Intercept(resptest.NewStore(), func(r *kvpb.Request) *kvpb.Response {
			switch {
			case r.GetLargeTxn() != nil:
				return resptest.Refuse(kvpb.Reason_REASON_FAULT, "a commit over several tags")
			case resptest.IsCommit(r) && string(r.GetTxn().Compare[0].Key) != "first":
				commits.Done()
				commits.Wait()
			}
			return nil
		}), resptest.Concurrent)
		pipeline := "eval " + resptest.Increment + " 1 first"
		for i := range calls {
			pipeline += fmt.Sprintf("; eval %s 1 k%d", resptest.Increment, i)
		}
		resptest.Exchange(t, c, pipeline, strings.TrimSpace(strings.Repeat(":1 ", calls+1)))
	})
}

// The store answers no read until it has been asked for all.
func TestACommandOfAScriptReadsItsKeysInOneStep(t *testing.T) {
	waittest.InVirtualTime(t, func(t *testing.T) {
		for command, want := range map[string]string{"'exists','a','b','c'": ":0", "'del','a','b','c'": ":0", "'msetnx','a',1,'b',1,'c',1": ":1"} {
			var reads sync.WaitGroup
			reads.Add(3)
			c := resptest.Dial(t, resptest.Intercept(resptest.NewStore(), func(r *kvpb.Request) *kvpb.Response {
				if get := r.GetGet(); get != nil && string(get.Key) != "d" {
					reads.Done()
					reads.Wait()
				}
				return nil
			}), nil)
			resptest.Exchange(t, c, "eval return(redis.call("+command+")) 1 d", want)
		}
	})
}
