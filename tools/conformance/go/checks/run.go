// Package checks has what the checks of all Go clients share: the checks themselves, names, limits of time, and one
// line of outcome for each check.
//
// A client's program implements Client and calls RunShared. A check fails by a panic in its own goroutine, which
// Must, Succeed, Require and Eventually raise.
package checks

import (
	"crypto/rand"
	"errors"
	"fmt"
	"os"
	"path"
	"runtime"
	"runtime/debug"
	"slices"
	"strconv"
	"strings"
	"time"
)

const (
	checkLimit = 60 * time.Second
	waitLimit  = 40 * time.Second
)

// ErrCannot is what a client's program returns for what the client has no call for. The check is skipped then.
var ErrCannot = errors.New("the client has no call for it")

var (
	// Name is the client's, Bootstrap the broker's address.
	Name, Bootstrap string
	// Suffix ends the names of checks that are run in several ways.
	Suffix string
	// NullIsEmpty is whether the client takes the one for the other.
	NullIsEmpty bool
	// As many nodes as the cluster shows: one for each broker, or for each shard.
	nodes = 1
)

type outcome struct {
	detail string
	err    error
}

// Replicas of each partition that a check makes.
var Replicas = 1

// Begin takes the name of the client and the bootstrap address from the program's arguments, and the client's version
// from the module that it is.
func Begin(module string) {
	Name, Bootstrap = os.Args[1], os.Args[2]
	if text := os.Getenv("NODES"); text != "" {
		nodes, _ = strconv.Atoi(text)
	}
	if text := os.Getenv("REPLICAS"); text != "" {
		Replicas, _ = strconv.Atoi(text)
	}
	build, _ := debug.ReadBuildInfo()
	at := slices.IndexFunc(build.Deps, func(it *debug.Module) bool { return it.Path == module })
	fmt.Println("version", Name, strings.TrimPrefix(build.Deps[at].Version, "v"))
}

// Chosen tells whether a check is to run: CHECKS is what their names begin with, separated by |.
func chosen(name string) bool {
	for prefix := range strings.SplitSeq(os.Getenv("CHECKS"), "|") {
		if strings.HasPrefix(name, prefix) {
			return true
		}
	}
	return false
}

var failed bool

type check struct {
	name string
	// It returns a detail to print beside the outcome.
	body func() string
}

func withoutDetail(name string, body func()) check {
	return check{name, func() string {
		body()
		return ""
	}}
}

// Check runs one check.
func Check(name string, body func()) {
	together([]check{withoutDetail(name, body)})
}

// Runs checks at the same time, because they wait more than they compute, and tells their outcomes in their order.
func together(all []check) {
	all = slices.DeleteFunc(all, func(it check) bool { return !chosen(it.name) })
	outcomes := make([]chan outcome, len(all))
	for i, one := range all {
		outcomes[i] = make(chan outcome, 1)
		go func() { outcomes[i] <- attempt(one.body) }()
	}
	for i, one := range all {
		tell(one.name, <-outcomes[i])
	}
}

// Runs a check in a goroutine of its own, so that one that hangs is left behind.
func attempt(body func() string) outcome {
	done := make(chan outcome, 1)
	go func() {
		defer func() {
			switch panicked := recover().(type) {
			case nil:
			case failure:
				done <- outcome{err: panicked.error}
			default:
				done <- outcome{err: fmt.Errorf("panic: %v", panicked)}
			}
		}()
		done <- outcome{detail: body()}
	}()
	select {
	case ended := <-done:
		return ended
	case <-time.After(checkLimit):
		stacks := make([]byte, 1<<20)
		os.Stderr.Write(stacks[:runtime.Stack(stacks, true)])
		return outcome{err: fmt.Errorf("no end within %v", checkLimit)}
	}
}

func tell(name string, ended outcome) {
	word := "ok"
	switch {
	case errors.Is(ended.err, ErrCannot):
		word, ended.detail = "skip", ErrCannot.Error()
	case ended.err != nil:
		word, ended.detail = "FAIL", ended.err.Error()
		failed = true
	}
	if ended.detail != "" {
		ended.detail = " (" + strings.Join(strings.Fields(ended.detail), " ") + ")"
	}
	fmt.Printf("%s %s %s%s%s\n", word, Name, name, Suffix, ended.detail)
}

// End ends the program, with whatever a check has left behind.
func End() {
	if failed {
		os.Exit(1)
	}
	os.Exit(0)
}

// Note keeps an error that no check waits for; it is shown if one fails.
func Note(err error) {
	if err != nil {
		fmt.Fprintln(os.Stderr, err)
	}
}

// Unique is a name that no other check, client or run uses.
func Unique(what string) string {
	return Name + "-" + what + "-" + strings.ToLower(rand.Text()[:8])
}

// What a failed check panics with.
type failure struct{ error }

// Succeed ends the check at an error, and adds the lines of the checks that have led there.
func Succeed(err error) {
	if err == nil {
		return
	}
	for depth := 1; ; depth++ {
		_, file, line, found := runtime.Caller(depth)
		if !found {
			panic(failure{err})
		}
		if name := path.Base(file); name != "run.go" && path.Ext(name) == ".go" {
			err = fmt.Errorf("%w, %s:%d", err, name, line)
		}
	}
}

// Must returns the result of a call that has to succeed.
func Must[T any](result T, err error) T {
	Succeed(err)
	return result
}

// Require ends the check with the message unless the condition holds.
func Require(condition bool, format string, arguments ...any) {
	if !condition {
		Succeed(fmt.Errorf(format, arguments...))
	}
}

// Eventually waits until the condition holds.
func Eventually(what string, condition func() bool) {
	Require(holdsInTime(condition), "not within %v: %s", waitLimit, what)
}

func holdsInTime(condition func() bool) bool {
	for deadline := time.Now().Add(waitLimit); !condition(); time.Sleep(20 * time.Millisecond) {
		if time.Now().After(deadline) {
			return false
		}
	}
	return true
}

func equal[T any](what string, found, expected T) {
	one, other := fmt.Sprintf("%#v", found), fmt.Sprintf("%#v", expected)
	Require(one == other, "%s: found %.300s, expected %.300s", what, one, other)
}
