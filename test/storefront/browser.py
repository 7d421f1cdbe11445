"""A headless Chromium, driven through chromedriver by the WebDriver protocol."""
import http.client
import json
import os
import re
import shutil
import subprocess
import tempfile
import threading

from mlctest import PATIENCE, until

FLAGS = ["--headless", "--disable-gpu", "--disable-quic", "--no-first-run", "--disable-sync",
         "--disable-background-networking", "--disable-component-update", "--disable-dev-shm-usage",
         "--no-proxy-server", "--host-resolver-rules=MAP * ~NOTFOUND, EXCLUDE 127.0.0.1",
         *["--no-sandbox"] * (os.geteuid() == 0)]


class Browser:
    def __enter__(self):
        self.home = tempfile.mkdtemp(dir=os.environ["MLC_WORK"])
        self.driver = subprocess.Popen(["chromedriver", "--port=0"], stdout=subprocess.PIPE,
                                       text=True, env={**os.environ, "HOME": self.home})
        self.path = ""
        try:
            self._begin()
        except BaseException:
            self.__exit__()
            raise
        return self

    def _begin(self):
        port = next(found[1] for line in self.driver.stdout
                    if (found := re.search(r"successfully on port (\d+)", line)))
        threading.Thread(target=self.driver.stdout.read, daemon=True).start()
        self.link = http.client.HTTPConnection("127.0.0.1", int(port), timeout=PATIENCE)
        options = {"binary": shutil.which("chromium"),
                   "args": [*FLAGS, f"--user-data-dir={self.home}/profile"]}
        session = self._call("/session", capabilities={
            "alwaysMatch": {"goog:chromeOptions": options}})
        self.path = "/session/" + session["sessionId"]

    def __exit__(self, *_):
        try:
            if self.path:
                self._call("", "DELETE")
        finally:
            self.driver.terminate()
            self.driver.wait()

    def _call(self, path, method="POST", **body):
        self.link.request(method, self.path + path, json.dumps(body))
        response = self.link.getresponse()
        value = json.load(response)["value"]
        assert response.status == 200, value
        return value

    def evaluate(self, expression):
        return self._call("/execute/sync", script="return " + expression, args=[])

    def open(self, url):
        self._call("/url", url=url)

    def click(self, text):
        """Clicks a link or a button, and waits for the page that it leads to."""
        self.evaluate("window.left = true")
        element, = self._call("/element", using="xpath",
                              value=f"(//a | //button)[. = '{text}']").values()
        self._call(f"/element/{element}/click")
        until(lambda: self.evaluate("!window.left && document.readyState == 'complete'"),
              f"the page behind {text}")

    def seen(self):
        """Returns the page's path, its words, and how many statements it took."""
        path, text, statements = self.evaluate(
            "[location.pathname, document.body.innerText,"
            " performance.getEntriesByType('navigation')[0].serverTiming[0].duration]")
        return path, text.split(), statements
