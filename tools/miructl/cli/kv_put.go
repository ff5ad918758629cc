package cli

import (
	"context"
	"errors"
	"fmt"
	"io"
	"time"

	"github.com/spf13/cobra"

	"github.com/miruvor/miruvor/router/client"
	"github.com/miruvor/miruvor/tools/miructl/bulk"
	"github.com/miruvor/miruvor/tools/miructl/bulk/kvtext"
	"github.com/miruvor/miruvor/tools/miructl/exit"
)

func newKVPut(e *env) *cobra.Command {
	p := putFlags{dashIsStdin: true}
	var absent bool
	var version uint64
	cmd := &cobra.Command{
		Use:   "put KEY VALUE",
		Short: "Write a key",
		Long: `Write a key. VALUE - reads the value from standard input. Other arguments that
begin with a dash must follow --, as in: miructl kv put -- temperature -5
Exit code 6: the condition does not hold.`,
		Args: cobra.ExactArgs(2),
		RunE: func(cmd *cobra.Command, args []string) error {
			var options []client.WriteOption
			if absent {
				options = append(options, client.IfAbsent())
			}
			if cmd.Flags().Changed("if-version") {
				options = append(options, ifVersion(cmd, version))
			}
			return e.put(cmd, &p, args[0], args[1], options...)
		},
	}
	p.add(cmd)
	cmd.Flags().BoolVar(&absent, "if-absent", false, "only if the key does not exist")
	cmd.Flags().Uint64Var(&version, "if-version", 0, "only if the record has this version")
	cmd.MarkFlagsMutuallyExclusive("if-absent", "if-version")
	return cmd
}

// ifVersion returns the condition on a version, and warns of the one that never holds.
func ifVersion(cmd *cobra.Command, version uint64) client.WriteOption {
	if version == 0 {
		cmd.PrintErrln("warning: no record has version 0, so the condition never holds: " +
			"for a key that does not exist, use kv put --if-absent, or if-absent in kv txn")
	}
	return client.IfVersion(version)
}

func newKVCas(e *env) *cobra.Command {
	var p putFlags
	cmd := &cobra.Command{
		Use:   "cas KEY OLD NEW",
		Short: "Compare and swap the value of a key",
		Long: `Atomically write NEW if the key holds OLD. kv put has other conditions.
Like kv put, it removes the key's expiry unless --ttl or --keep-ttl is given.
Exit code 6: the key holds another value or does not exist.`,
		Args: cobra.ExactArgs(3),
		RunE: func(cmd *cobra.Command, args []string) error {
			return e.put(cmd, &p, args[0], args[2], client.IfValue([]byte(args[1])))
		},
	}
	p.add(cmd)
	return cmd
}

// put writes one key and prints the outcome.
func (e *env) put(cmd *cobra.Command, p *putFlags, key, value string, condition ...client.WriteOption) error {
	expiry, err := p.expiry(cmd)
	if err != nil {
		return err
	}
	values, err := p.values(cmd, value)
	if err != nil {
		return err
	}
	return e.WithKV(cmd.Context(), func(ctx context.Context, kv *client.Client) error {
		w, err := kv.Put(ctx, []byte(key), values[value], append(expiry, condition...)...)
		if err != nil {
			return err
		}
		view := writeView{Applied: w.Applied, Version: w.Version, VersionText: w.Version, Expires: kvtext.FormatTime(w.Expiry), Previous: viewPrevious(w)}
		said := fmt.Sprintf("written, version %d", w.Version)
		if view.Expires != "" {
			said += ", expires " + view.Expires
		}
		return e.showWrite(cmd, view, said)
	})
}

// putFlags are the flags of every command that writes values from its arguments.
type putFlags struct {
	ttl            time.Duration
	keepTTL        bool
	stdin, literal bool

	// dashIsStdin makes the value "-" mean standard input, even without --stdin. It is true only for `kv put`. The
	// other kv commands take "-" literally, and users' scripts rely on that difference.
	dashIsStdin bool
}

func (p *putFlags) add(cmd *cobra.Command) {
	flags := cmd.Flags()
	flags.DurationVar(&p.ttl, "ttl", 0, "the key expires after this `time` (default never)")
	flags.BoolVar(&p.keepTTL, "keep-ttl", false, "keep the expiry that the key has")
	flags.BoolVar(&p.stdin, "stdin", false, "the value - is standard input, not a dash")
	flags.BoolVar(&p.literal, "literal", false, "the value - is a dash, not standard input")
	cmd.MarkFlagsMutuallyExclusive("ttl", "keep-ttl")
	cmd.MarkFlagsMutuallyExclusive("stdin", "literal")
}

// expiry returns the options for --ttl and --keep-ttl.
func (p *putFlags) expiry(cmd *cobra.Command) ([]client.WriteOption, error) {
	switch {
	case p.keepTTL:
		return []client.WriteOption{client.KeepTTL()}, nil
	case !cmd.Flags().Changed("ttl"):
		return nil, nil
	case p.ttl < time.Millisecond:
		return nil, exit.Misuse(fmt.Errorf("--ttl %v: give at least 1ms, or leave it out for no expiry", p.ttl))
	}
	return []client.WriteOption{client.TTL(p.ttl)}, nil
}

// values maps each command-line argument to the value to store, which is normally the argument's text. The argument
// "-" stands for standard input if --stdin or p.dashIsStdin is set, unless the user gives --literal.
func (p *putFlags) values(cmd *cobra.Command, args ...string) (values map[string][]byte, err error) {
	values = map[string][]byte{}
	for _, arg := range args {
		values[arg] = []byte(arg)
	}
	switch _, hasDash := values["-"]; {
	case p.stdin && !hasDash:
		err = exit.Misuse(errors.New("--stdin reads the new value from standard input: give - in its place"))
	case p.literal, !hasDash:
	case p.stdin, p.dashIsStdin:
		values["-"], err = readValue(cmd)
	default:
		warnf(cmd, "the value - is stored as a dash: give --stdin to read standard input, or --literal")
	}
	return values, err
}

// readValue reads all of standard input as a value.
func readValue(cmd *cobra.Command) ([]byte, error) {
	value, err := io.ReadAll(bulk.Interruptible(cmd.Context(), cmd.InOrStdin()))
	if err != nil {
		return nil, fmt.Errorf("read the value from standard input: %w", err)
	}
	return value, nil
}
