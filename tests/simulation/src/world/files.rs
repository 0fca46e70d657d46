//! Carries the attachment requests of devices to their relays, and files from one relay to the other.

use std::hash::Hash as _;

use driftwood_sync::DocumentName;

use super::World;
use crate::device::{Process, Request};
use crate::network::End;

impl World {
    /// Lets a device's relay answer a request, if the request can reach it.
    pub(super) fn serve(&mut self, index: usize, request: &Request) {
        let device = &self.devices[index];
        let (relay, is_online) = (device.host.setup.relay, self.now >= device.offline_until);
        let response = is_online
            .then(|| self.servers[relay].request(request))
            .flatten();
        (self.now, &response).hash(&mut self.trace.digest);
        let (file, body) = (&request.file, &request.body);
        self.log(format_args!(
            "Device({index}) asks about {:.8} of {}: {body:?}, and gets {response:?}",
            file.sha256, file.document
        ));
        self.devices[index].respond(request, response);
        self.replicate_files();
    }

    /// Lets the app download the files that an open document refers to.
    pub(super) fn download_files(&mut self, index: usize, name: &DocumentName) {
        let device = &mut self.devices[index];
        if let Some(Process { shell, files, .. }) = &mut device.process
            && let Some(doc) = shell.document(name)
        {
            files.download(name, &doc);
        }
    }

    /// Gives each relay the files of the other one, if they are linked.
    pub(super) fn replicate_files(&mut self) {
        let [first, second] = &mut self.servers[..] else {
            return;
        };
        if first.files.is_replicated && second.files.is_replicated {
            return;
        }
        let others = self.network.links_of(End::Relay(1));
        let links = self.network.links_of(End::Relay(0));
        if links.iter().any(|link| others.contains(link)) {
            first.receive_files(second);
            second.receive_files(first);
            // The first relay learns that the second one has its files.
            first.receive_files(second);
        }
    }
}
