package cli

import (
	"context"
	"encoding/base64"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"iter"

	"github.com/spf13/cobra"

	"github.com/miruvor/miruvor/router/client"
	"github.com/miruvor/miruvor/tools/miructl/bulk/kvtext"
	"github.com/miruvor/miruvor/tools/miructl/exit"
)

func newKVWatch(e *env) *cobra.Command {
	var prefix, start, end, token string
	var limit uint64
	var wholeCommits bool
	var w client.Watch
	cmd := &cobra.Command{
		Use:   "watch [KEY]",
		Short: "Print the changes of a key, a prefix or a range as they happen",
		Long: `Print the changes of a key, a prefix or a range, or else of all keys, until
interrupted. Each line is "put<TAB>key<TAB>value", "delete<TAB>key" or
"expire<TAB>key", escaped as by kv scan. A put lacks its value if that is large
and already replaced. A write to a collection is "change<TAB>key<TAB>type<TAB>command",
without elements. With --with-state, the lines "reset" and "ready" enclose
the present records. With -o json, one object per line; some have a token for
--resume-token.

With --whole-commits no value is missing, and a line "commit" follows one or more
whole commits, or the present records. A commit is what one write or transaction
changes in one shard.

The watch outlasts outages, and logs their beginning and end to standard error.
With --report-outages it also prints the lines "interrupted" and "caught_up".`,
		Args: cobra.MaximumNArgs(1),
		RunE: func(cmd *cobra.Command, args []string) (err error) {
			if e.output == outputYAML {
				return exit.Misuse(errors.New("changes are printed as text or, with -o json, as one object per line"))
			}
			if len(args) == 1 {
				if args[0] == "" || prefix+start+end != "" {
					return exit.Misuse(errors.New("give a key that is not empty, or --prefix, or --start and --end"))
				}
				w.Key = []byte(args[0])
			}
			w.WithTypes = true
			w.Prefix, w.Start, w.End = []byte(prefix), []byte(start), []byte(end)
			if w.ResumeToken, err = base64.RawURLEncoding.DecodeString(token); err != nil {
				return exit.Misuse(errors.New("--resume-token is malformed: pass a token that -o json has printed, unchanged"))
			}
			e.Warnings = cmd.ErrOrStderr()
			return e.WithKV(cmd.Context(), func(ctx context.Context, kv *client.Client) error {
				if wholeCommits {
					return e.printChanges(ctx, cmd, commitViews(ctx, kv, w, limit))
				}
				return e.printChanges(ctx, cmd, changeViews(ctx, kv, w, limit))
			})
		},
	}
	flags := cmd.Flags()
	flags.StringVar(&prefix, "prefix", "", "only keys with this prefix")
	flags.StringVar(&start, "start", "", "only keys from this one on")
	flags.StringVar(&end, "end", "", "only keys below this one")
	flags.BoolVar(&w.WithState, "with-state", false, "print the present records first, and again if changes were missed")
	flags.BoolVar(&w.KeysOnly, "keys-only", false, "leave the values out")
	flags.BoolVar(&wholeCommits, "whole-commits", false, "print the changes of a transaction together, and every value")
	flags.BoolVar(&w.ReportOutages, "report-outages", false, "print when the watch is interrupted, and when it has caught up")
	flags.StringVar(&token, "resume-token", "", "continue an earlier watch of the same keys")
	flags.Uint64Var(&limit, "limit", 0, "stop after this many changes and records (default never)")
	cmd.MarkFlagsMutuallyExclusive("prefix", "start")
	cmd.MarkFlagsMutuallyExclusive("prefix", "end")
	return cmd
}

// eventView is an event of a watch. Its key and value have the backslash escapes of package kvtext.
type eventView struct {
	Event        string  `json:"event"`
	Key          string  `json:"key,omitempty"`
	Value        *string `json:"value,omitempty"`
	Type         string  `json:"type,omitempty"`
	Command      string  `json:"command,omitempty"`
	ValueOmitted bool    `json:"value_omitted,omitempty"`
	Version      uint64  `json:"version,omitempty"`
	VersionText  uint64  `json:"version_text,string,omitempty"`
	Expires      string  `json:"expires,omitempty"`
	ResumeToken  string  `json:"resume_token,omitempty"`
	Cause        string  `json:"cause,omitempty"`
	onlyInJSON   bool
}

func viewEvent(e client.Event, keysOnly bool) eventView {
	v := eventView{
		Event: e.Kind.String(), Key: kvtext.Escape(e.Key), ValueOmitted: e.ValueOmitted, Version: e.Version, VersionText: e.Version,
		Type: typeText(e.Type), Command: e.Command,
		Expires: kvtext.FormatTime(e.Expiry), ResumeToken: base64.RawURLEncoding.EncodeToString(e.ResumeToken),
	}
	if e.Kind == client.EventPut && !keysOnly && !e.ValueOmitted && e.Type == client.TypeString {
		v.Value = new(kvtext.Escape(e.Value))
	}
	v.onlyInJSON = e.Kind == client.EventProgress
	if e.Cause != nil {
		v.Cause = e.Cause.Error()
	}
	return v
}

// changeViews yields the events of a watch until "limit" of them have had a key.
func changeViews(ctx context.Context, kv *client.Client, w client.Watch, limit uint64) iter.Seq2[eventView, error] {
	return func(yield func(eventView, error) bool) {
		var changes uint64
		for event, err := range kv.Watch(ctx, w) {
			view := viewEvent(event, w.KeysOnly)
			view.onlyInJSON = view.onlyInJSON || (event.Kind == client.EventReady && !w.WithState)
			changes += uint64(min(len(event.Key), 1))
			if !yield(view, err) || (limit > 0 && changes == limit) {
				return
			}
		}
	}
}

// commitViews is like changeViews for whole commits. It goes beyond the limit to the end of a commit.
func commitViews(ctx context.Context, kv *client.Client, w client.Watch, limit uint64) iter.Seq2[eventView, error] {
	return func(yield func(eventView, error) bool) {
		batches, err := kv.WatchCommits(ctx, w)
		if err != nil {
			yield(eventView{}, err)
			return
		}
		var changes uint64
		for batch, err := range batches {
			end := viewEvent(client.Event{Kind: client.EventProgress, ResumeToken: batch.ResumeToken}, w.KeysOnly)
			for _, event := range batch.Events {
				if len(event.Key) > 0 || event.Kind == client.EventReset {
					end.Event, end.onlyInJSON = "commit", false
				}
				changes += uint64(min(len(event.Key), 1))
				if !yield(viewEvent(event, w.KeysOnly), nil) {
					return
				}
			}
			if !yield(end, err) || (limit > 0 && changes >= limit) {
				return
			}
		}
	}
}

// printChanges prints the events of a watch without buffering, so that a program at the other end of a pipe gets each
// event at once.
func (e *env) printChanges(ctx context.Context, cmd *cobra.Command, views iter.Seq2[eventView, error]) error {
	out := dataOutput(cmd)
	encoder := json.NewEncoder(out)
	encoder.SetEscapeHTML(false)
	for view, err := range views {
		switch {
		case err != nil && ctx.Err() != nil:
			return exit.Silent(err) // print no error, because an interrupt is the normal end of a watch
		case err != nil:
			return err
		case e.output == outputJSON:
			err = encoder.Encode(view)
		case !view.onlyInJSON:
			err = printEvent(out, view)
		}
		if err != nil {
			return fmt.Errorf("print: %w", err)
		}
	}
	return nil
}

func printEvent(out io.Writer, v eventView) error {
	if v.Event == client.EventPut.String() && v.Type != "" {
		_, err := fmt.Fprintf(out, "change\t%s\t%s\t%s\n", v.Key, v.Type, v.Command)
		return err
	}
	line := v.Event
	if v.Key != "" {
		line += "\t" + v.Key
	}
	if v.Value != nil {
		line += "\t" + *v.Value
	}
	_, err := fmt.Fprintln(out, line)
	return err
}
