with holidays as (select date '1992-01-01' + (n * 50)::int as day from range(50) t(n))
select day, count(*) as items from lineitem join holidays on day in (l_shipdate, l_receiptdate)
group by day
