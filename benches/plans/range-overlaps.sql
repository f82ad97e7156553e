select count(*) as pairs
from lineitem a join lineitem b on a.l_shipdate <= b.l_receiptdate and b.l_shipdate <= a.l_receiptdate
where a.l_suppkey <= 30 and b.l_suppkey > 9970
