package main

import (
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"maps"
	"net/http"
	"os"
	"slices"
	"strings"
	"time"

	"github.com/alecthomas/kong"

	"edgecdn/admin"
	"edgecdn/request/measure"
)

// measureFlags is what the commands for temporary measures share.
type measureFlags struct {
	nodeFlags `embed:""`
	For       string     `placeholder:"DURATION" help:"How long the measure lasts, such as 10m; at most 168h. Required unless --end is given."`
	End       bool       `help:"End the measure now."`
	Except    singleFlag `placeholder:"ADDRESS" help:"Exempt this client address or network."`
}

// singleFlag refuses a second value, which would replace the first where the operator means both.
type singleFlag string

// Decode implements kong.MapperValue.
func (f *singleFlag) Decode(ctx *kong.DecodeContext) error {
	if *f != "" {
		return errors.New("can be given only once")
	}
	return ctx.Scan.PopValueInto("string", (*string)(f))
}

type blockCmd struct {
	measureFlags `embed:""`
	Client       string     `arg:"" optional:"" help:"Client address or network."`
	Agent        singleFlag `placeholder:"PATTERN" help:"Block this User-Agent. The whole header must match, case matters, and * stands for any text."`
	Host         string     `placeholder:"HOST" help:"Block only requests for this name. Default: all hosts."`
}

// Help implements kong.HelpProvider.
func (c *blockCmd) Help() string {
	return `Requests that meet all given conditions get 403 on all nodes. edge status lists active measures. The token needs the measures scope.

Examples:

  edge block 198.51.100.66 --for 24h
  edge block --agent '*BadBot*' --host shop.example.com --for 24h
  edge block 198.51.100.66 --end`
}

// Run orders the measure.
func (c *blockCmd) Run() error {
	return c.order(measure.Target{Kind: measure.Block, Host: c.Host, Client: c.Client, Agent: string(c.Agent)})
}

type maintenanceCmd struct {
	measureFlags `embed:""`
	Host         string `arg:"" help:"The name that clients request."`
}

// Help implements kong.HelpProvider.
func (c *maintenanceCmd) Help() string {
	return `Requests get 503, with the host's page for that status if it has one. Purges and edge probe still work. The token needs the measures scope.

Examples:

  edge maintenance shop.example.com --for 10m --except 192.0.2.7
  edge maintenance shop.example.com --end`
}

// Run orders the measure.
func (c *maintenanceCmd) Run() error {
	return c.order(measure.Target{Kind: measure.Maintenance, Host: c.Host})
}

type bypassCmd maintenanceCmd

// Help implements kong.HelpProvider.
func (c *bypassCmd) Help() string {
	return `The origin gets every request, so it must be up and able to take the load. Stored responses are kept, and served again afterwards. The token needs the measures scope.

Examples:

  edge bypass shop.example.com --for 10m`
}

// Run orders the measure.
func (c *bypassCmd) Run() error { return c.order(measure.Target{Kind: measure.Bypass, Host: c.Host}) }

func (f *measureFlags) order(target measure.Target) error {
	order := measure.Order{Target: target, Except: string(f.Except), For: f.For, End: f.End}
	m, err := order.Parse()
	if err != nil {
		return codedError{fmt.Errorf("%s: %w", target.Kind, err), exitUsage}
	}
	body, _ := json.Marshal(order) // strings always encode
	var list admin.MeasureList
	resp, err := f.send(nodeRequest{method: http.MethodPost, path: "/v1/measures", body: body, timeout: requestTimeout})
	if err == nil {
		err = resp.decodeOK(&list)
	}
	if err != nil {
		return fmt.Errorf("%s: %w", target.Kind, err)
	}
	resp.printWarnings()
	if f.End {
		fmt.Println("ended:", m)
	}
	printMeasures(os.Stdout, &list)
	return nil
}

func printMeasures(stdout io.Writer, list *admin.MeasureList) {
	w := newTableWriter(stdout)
	defer w.Flush()
	for _, m := range list.Measures {
		w.printRow("MEASURE", fmt.Sprintf("%v (until %s, by %s)", m, m.Expires.Local().Format(time.DateTime), m.By))
	}
	for _, node := range slices.Sorted(maps.Keys(list.Missing)) {
		w.printRow("not confirmed by node " + node + ": " + list.Missing[node])
	}
	if len(list.Measures) > 0 && len(list.Stopped) > 0 {
		w.printRow("stopped nodes get the measures when they return: " + strings.Join(list.Stopped, ", "))
	}
}
