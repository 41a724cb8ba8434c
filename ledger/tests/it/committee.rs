//! Test helpers of `World` for jobs and their committees: they submit jobs, look up members and set
//! how validators behave in their seats.

use ledger::jobs::JobHead;
use protocol::digest::JobId;
use protocol::job::JobSpec;
use protocol::signed::Verified;
use protocol::tx::Tx;
use protocol::units::{Amount, Height};

use crate::world::{Conduct, World, address};

impl World {
    /// The job's record in the state.
    pub(crate) fn head(&self, job: JobId) -> &JobHead {
        self.state.jobs.get(&job).unwrap()
    }

    /// Signs a job submission with the next nonce of the account `name`. Returns the job's id too.
    pub(crate) fn job_of(&self, name: &str, spec: JobSpec) -> (JobId, Verified<Tx>) {
        let nonce = self.state.account(&address(name)).nonce;
        self.submission(name, nonce, spec)
    }

    /// The members of a job's committee, in seat order.
    pub(crate) fn committee(&self, job: JobId) -> Vec<String> {
        let seats = self.head(job).seats.iter();
        seats.map(|seat| self.name_of(&seat.validator)).collect()
    }

    /// Submits a job of client-0 and applies blocks until its committee is drawn. Returns the job
    /// and the names of the members.
    pub(crate) fn draw(&mut self, model: &str) -> (JobId, Vec<String>) {
        let job = self.submit(self.spec(model));
        self.blocks(2);
        (job, self.committee(job))
    }

    /// A validator without a seat in this committee.
    pub(crate) fn unseated(&self, committee: &[String]) -> String {
        let mut names = self.names.iter();
        let name = names.find(|name| !committee.contains(name));
        name.unwrap().clone()
    }

    /// Sets how these validators behave in their seats from now on.
    pub(crate) fn tell<T: AsRef<str>>(
        &mut self,
        names: impl IntoIterator<Item = T>,
        conduct: Conduct,
    ) {
        let names = names.into_iter().map(|name| name.as_ref().to_owned());
        self.conduct.extend(names.map(|name| (name, conduct)));
    }

    /// Whether a validator is in the set of this height.
    pub(crate) fn is_member(&self, name: &str, height: Height) -> bool {
        let set = self.state.validator_set(height).unwrap();
        set.get(&self.validator(name)).is_some()
    }

    /// The amounts that a validator has unbonded and not received yet.
    pub(crate) fn unbonding(&self, name: &str) -> Vec<Amount> {
        let id = self.validator(name);
        let entries = self.state.unbonding_of(&id);
        entries.map(|(_, entry)| entry.amount).collect()
    }
}
