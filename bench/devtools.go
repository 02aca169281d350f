package main

// devtools.go controls a tab of Chromium through the DevTools protocol. It uses pipes, because the browser's ports are in
// another network namespace.

import (
	"bufio"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"os"

	"edgecdn/bench/link"
)

// tab is the only tab of a new Chromium. Once err is set, its methods do nothing.
type tab struct {
	commands *os.File
	messages *bufio.Reader
	session  string
	lastID   int
	err      error
}

type parameters map[string]any

// openTab starts Chromium on a host, with preloading turned on as in Chrome. stop ends it.
func (b *browser) openTab(ctx context.Context, host *link.Host) (t *tab, stop func(), err error) {
	ctx, cancel := context.WithCancel(ctx)
	cmd, err := b.command(ctx, "--remote-debugging-pipe", "--enable-benchmarking", "--enable-net-benchmarking", "about:blank")
	commandsIn, commands, commandsErr := os.Pipe()
	messages, messagesOut, messagesErr := os.Pipe()
	if err = errors.Join(err, commandsErr, messagesErr); err == nil {
		cmd.ExtraFiles = []*os.File{commandsIn, messagesOut}
		err = host.Do(cmd.Start)
	}
	commandsIn.Close()
	messagesOut.Close()
	release := func() {
		cancel()
		commands.Close()
		messages.Close()
	}
	if err != nil {
		release()
		return nil, nil, err
	}
	t = &tab{commands: commands, messages: bufio.NewReader(messages)}
	var target struct{ TargetID string }
	var attached struct{ SessionID string }
	t.call("Target.createTarget", parameters{"url": "about:blank"}, &target)
	t.call("Target.attachToTarget", parameters{"targetId": target.TargetID, "flatten": true}, &attached)
	t.session = attached.SessionID
	return t, func() {
		release()
		_ = cmd.Wait() // it was killed
	}, nil
}

// errRefused is the error of a command that Chromium has answered with an error.
var errRefused = errors.New("refused")

// call sends a command and waits for its result, which may be nil.
func (t *tab) call(method string, params parameters, result any) {
	if t.err != nil {
		return
	}
	if err := t.exchange(method, params, result); err != nil {
		t.err = fmt.Errorf("in Chromium, %s: %w", method, err)
	}
}

func (t *tab) exchange(method string, params parameters, result any) error {
	t.lastID++
	command := parameters{"id": t.lastID, "method": method, "params": params}
	if t.session != "" {
		command["sessionId"] = t.session
	}
	text, _ := json.Marshal(command) // plain data always encodes
	if _, err := t.commands.Write(append(text, 0)); err != nil {
		return err
	}
	for {
		text, err := t.messages.ReadBytes(0)
		if err != nil {
			return err
		}
		var reply struct {
			ID            int
			Result, Error json.RawMessage
		}
		switch err := json.Unmarshal(text[:len(text)-1], &reply); {
		case err != nil:
			return err
		case reply.ID != t.lastID: // an event
		case reply.Error != nil:
			return fmt.Errorf("%w: %s", errRefused, reply.Error)
		case result == nil:
			return nil
		default:
			return json.Unmarshal(reply.Result, result)
		}
	}
}

// evaluate runs a script in the page, and stores its value, or that of its promise.
func (t *tab) evaluate(script string, value any) {
	var reply struct {
		Result           struct{ Value any }
		ExceptionDetails json.RawMessage
	}
	reply.Result.Value = value
	t.call("Runtime.evaluate", parameters{"expression": script, "awaitPromise": true, "returnByValue": true}, &reply)
	if t.err == nil && reply.ExceptionDetails != nil {
		t.err = fmt.Errorf("a script has failed in Chromium: %s", reply.ExceptionDetails)
	}
}
