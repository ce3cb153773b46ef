apiVersion: v2
name: quorate
description: An ensemble of quorate servers, for ZooKeeper's clients and quorate's own
type: application
version: 0.3.0
