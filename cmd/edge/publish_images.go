package main

// publish_images.go shows the progress of the preload that converts the images of a publish.

import (
	"context"
	"fmt"
	"io"
	"net/http"
	"time"

	"edgecdn/cache/preload"
)

// followImages waits for at most the command's timeout. The version is live, so nothing here fails the command.
func (c *publishCmd) followImages(id string, stderr io.Writer) {
	fmt.Fprintln(stderr, "converting the new images; the nodes continue if this command is interrupted")
	var receipt preload.Receipt
	err := c.call(http.MethodGet, "/v1/preloads/"+id, &receipt)
	if err == nil {
		err = c.followPreload(context.Background(), &receipt, time.Now().Add(c.Timeout))
	}
	if err != nil {
		fmt.Fprintln(stderr, "the progress is not known:", err)
		return
	}
	fmt.Fprint(stderr, preloadTable(&receipt), preloadFailures(&receipt))
	switch {
	case !receipt.Ended():
		fmt.Fprintf(stderr, "the rest is converted in the background, as the preload %s\n", id)
	case receipt.Error != "":
		fmt.Fprintln(stderr, "the conversions have stopped:", receipt.Error)
	}
}
