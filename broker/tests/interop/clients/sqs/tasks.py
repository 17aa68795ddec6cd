"""A Celery application whose task runs ./job. As a program, it sends a task for each line."""

import os
import subprocess
import sys

from celery import Celery

app = Celery(broker=os.environ["SQS_ENDPOINTS"].replace("http://", "sqs://dummy:dummy@"))
app.conf.broker_transport_options = {"is_secure": False}


@app.task(name="job")
def job(name):
    subprocess.run(["sh", "job"], input=name.encode(), check=True)


if __name__ == "__main__":
    for index, line in enumerate(sys.stdin):
        job.apply_async([line.strip()], countdown=index % 2)
